/** Defines one test for each recording of etcd 3.5.16. */
import fs from "node:fs";
import path from "node:path";
import { beforeAll, it } from "vitest";
import { makeAuthority } from "../../packages/client/src/testing/certificates.ts";
import { ourBin, recordedBin, temporaryFolder } from "../e2e/harness/processes.ts";
import { type Case, readCases, TESTDATA } from "./case.ts";
import { type Programs, replay, withoutRealSteps } from "./replay.ts";

async function writeCertificates(folder: string): Promise<void> {
  const [ca, other] = [await makeAuthority("conformance ca"), await makeAuthority("conformance otherca")];
  const pairs = {
    server: await ca.issue("localhost", ["localhost", "127.0.0.1"]),
    client: await ca.issue("root"),
    alice: await ca.issue("alice"),
    stranger: await other.issue("stranger"),
  };
  for (const [name, { cert }] of Object.entries({ ...pairs, ca, otherca: other })) {
    fs.writeFileSync(path.join(folder, `${name}.crt`), cert);
  }
  for (const [name, { key }] of Object.entries(pairs)) fs.writeFileSync(path.join(folder, `${name}.key`), key);
}

export function conformanceTests(programs: Programs, isChosen: (each: Case) => boolean = () => true): void {
  const hasRealSteps = programs.etcd !== ourBin;
  const isRecording = process.env["UPDATE_GOLDEN"] && Object.values(programs).every((bin) => bin === recordedBin);
  let certs: string;
  beforeAll(async () => {
    const folder = temporaryFolder("certs");
    certs = folder.path;
    await writeCertificates(certs);
    return () => folder[Symbol.dispose]();
  });
  for (const each of readCases().filter(isChosen)) {
    it.concurrent(`${each.name}: ${each.about}`, async ({ expect }) => {
      const file = path.join(TESTDATA, "golden", `${each.name}.txt`);
      const actual = await replay(each, { programs, certs, hasRealSteps });
      if (isRecording) fs.writeFileSync(file, actual);
      const recorded = fs.readFileSync(file, "utf8");
      expect(actual).toBe(hasRealSteps ? recorded : withoutRealSteps(recorded));
    });
  }
}
