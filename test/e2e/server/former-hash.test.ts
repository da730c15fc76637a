/** Release 0.5.0 had another hash than etcd after two restores. It wrote the repository, from a member of its own. */
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { PeerClient } from "../../../packages/server/src/transport/peer-client.ts";
import { hashKv, httpRequest, Member, must, repoRoot, temporaryFolder } from "../harness/processes.ts";

const REPOSITORY = path.join(repoRoot, "test/e2e/testdata/twice-restored-0.5.0");
const FORMER_HASH = 4263223569;

test("verify accepts the hash that a member of 0.5.0 gave to a backup", async () => {
  expect(await must("etcdutl", ["verify", REPOSITORY])).toContain(`hashkv ${FORMER_HASH}, as the cluster had\nclean\n`);
});

test("a member gives the former hash only to peers of earlier releases", async () => {
  using folder = temporaryFolder("former-hash");
  const dataDir = path.join(folder.path, "data");
  const [base] = fs.readdirSync(path.join(REPOSITORY, "chain-0001")).filter((name) => name.endsWith(".db.gz"));
  await must("etcdutl", ["snapshot", "restore", `${REPOSITORY}/chain-0001/${base}`, "--data-dir", dataDir]);
  await using member = await Member.start({ dataDir });
  const hash = await hashKv(member);
  expect(hash).not.toBe(FORMER_HASH);
  const ask = async (headers: Record<string, string>) => {
    const options = { headers: { ...headers, "content-length": 2 }, timeout: 60_000 };
    return JSON.parse((await httpRequest(`${member.peerUrl}/members/hashkv`, options, "{}")).text).hash;
  };
  expect(await ask({})).toBe(FORMER_HASH);
  expect(await ask({ "user-agent": "Go-http-client/1.1" })).toBe(hash);
  const peers = new PeerClient({ timeoutMs: 60_000, tls: undefined, localAddress: undefined });
  const answer = await peers.hashKv(member.peerUrl, 0, "", new AbortController().signal);
  expect(answer).toMatchObject({ hash, formerHash: FORMER_HASH });
});
