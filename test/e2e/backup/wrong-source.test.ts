/** The commands that write from a source refuse one that would lose keys. */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { freePort, Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { tools } from "./harness.ts";

const KEYS = 20;
const utl = (...args: string[]) => run("etcdutl", args, { bin: tools });

async function fill({ endpoint }: Member): Promise<void> {
  const client = await connect({ endpoints: endpoint });
  await Promise.all(Array.from({ length: KEYS }, (_, n) => client.put(`/app/${n}`, "balance=1000")));
  client.close();
}

const ctl = ({ endpoint }: Member, ...args: string[]) =>
  run("etcdctl", [`--endpoints=${endpoint}`, ...args], { bin: tools });
const valuesOf = async (member: Member): Promise<string> =>
  (await ctl(member, "get", "--prefix", "/app/", "--print-value-only")).stdout;
const ALL_VALUES = "balance=1000\n".repeat(KEYS);

it("revert changes nothing if its source lacks the keys or is damaged", async () => {
  using folder = temporaryFolder("wrong-source");
  const at = (name: string): string => path.join(folder.path, name);
  await using member = await Member.start({ dataDir: at("data"), bin: realBin ?? ourBin });
  await ctl(member, "snapshot", "save", at("early.db"));
  await fill(member);
  await ctl(member, "snapshot", "save", at("late.db"));
  fs.writeFileSync(at("late.db"), fs.readFileSync(at("late.db"), "latin1").replaceAll("=1000", "=9000"), "latin1");

  for (const keys of [["--prefix", "/app/"], ["/app/1"]]) {
    const refused = await ctl(member, "revert", ...keys, "--from", at("early.db"));
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringMatching(/lacks, which needs --delete/) });
  }
  expect(await ctl(member, "revert", "--prefix", "/app/", "--from", at("late.db"))).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/etcdutl salvage \S+ --output salvaged.db`/),
  });
  // These bytes are the versions in the two meta pages.
  fs.writeFileSync(at("early.db"), fs.readFileSync(at("early.db")).fill(9, 20, 21).fill(9, 4116, 4117));
  expect((await ctl(member, "revert", "/app/1", "--from", at("early.db"))).stderr).toContain("etcdutl salvage");
  expect(await valuesOf(member)).toBe(ALL_VALUES);

  expect(await ctl(member, "space", "--from", at("late.db"))).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("/app/"),
  });
});

it("after a wipe, a restore and a revert from a repository need a restore point, and both printed ones work", async () => {
  using folder = temporaryFolder("wrong-source");
  const at = (name: string): string => path.join(folder.path, name);
  const options = { bin: realBin ?? ourBin, clientPort: await freePort(), peerPort: await freePort() };
  const backUp = ({ endpoint }: Member) =>
    must("etcdctl", ["backup", "run", at("repository"), `--endpoints=${endpoint}`, "--once"], { bin: tools });
  {
    // The keys come after the only base snapshot.
    await using first = await Member.start({ ...options, dataDir: at("first") });
    await backUp(first);
    await fill(first);
    await backUp(first);
  }
  await using wiped = await Member.start({ ...options, dataDir: at("wiped") });
  await backUp(wiped);

  const restore = ["snapshot", "restore", at("repository")];
  const revert = ["revert", "--prefix", "/app/", "--from", at("repository")];
  const refusals = [await utl(...restore, "--data-dir", at("new")), await ctl(wiped, ...revert)];
  for (const refusal of refusals)
    expect(refusal).toMatchObject({ code: 1, stderr: expect.stringMatching(/has gone back.* 0 keys/) });
  expect(fs.existsSync(at("new"))).toBe(false);

  const saved = await utl("snapshot", "save", at("latest.db"), "--from", at("repository"));
  expect(saved).toMatchObject({ code: 0, stderr: expect.stringMatching(/with 0 keys\.\nWarning: .*--chain=1 /) });

  const [before = [], latest = []] = refusals[1]!.stderr.match(/(?<=`)--[^`]*/g)!.map((flags) => flags.split(" "));
  expect(latest).toEqual(["--to-time=latest"]);
  expect((await utl(...restore, ...latest, "--data-dir", at("empty"))).code).toBe(0);
  expect((await utl("export", at("empty"))).stdout).toBe("");

  const early = [...restore, "--chain=1", "--to-revision=2", "--mark-compacted", "--data-dir", at("early")];
  const tooLow = await utl(...early, "--bump-revision=5");
  expect(tooLow).toMatchObject({ code: 1, stderr: expect.stringContaining(`below the revision ${KEYS + 1} `) });
  expect(
    (await utl(...early, ...(/(?<=use )--bump-revision \d+/.exec(tooLow.stderr)?.[0].split(" ") ?? []))).code,
  ).toBe(0);
  expect((await ctl(wiped, ...revert, ...before)).code).toBe(0);
  expect(await valuesOf(wiped)).toBe(ALL_VALUES);
});

it("after a mass deletion, a repository gives its latest point, and names the base that has the keys", {
  tags: ["slow"],
}, async () => {
  using folder = temporaryFolder("wrong-source");
  const at = (name: string): string => path.join(folder.path, name);
  await using member = await Member.start({ dataDir: at("data"), bin: realBin ?? ourBin });
  const backUp = () => ctl(member, "backup", "run", at("repository"), "--once");
  await fill(member);
  await backUp();
  await ctl(member, "del", "--prefix", "/app/");
  await ctl(member, "put", "/app/1", "later");
  await backUp();

  const revert = ["revert", "--prefix", "/app/", "--from", at("repository")];
  const results = await Promise.all([
    utl("snapshot", "restore", at("repository"), "--data-dir", at("new")),
    ctl(member, ...revert, "--dry-run"),
  ]);
  for (const result of results)
    expect(result).toMatchObject({ code: 0, stderr: expect.stringMatching(/ 1 key\.\nWarning: .* has 20 keys/) });
  const flags = /(?<=`)--chain[^`]*/.exec(results[1].stderr)![0].split(" ");
  expect((await ctl(member, ...revert, ...flags)).stderr).not.toContain("far more");
  expect(await valuesOf(member)).toBe(ALL_VALUES);
});
