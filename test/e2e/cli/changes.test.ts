/** Commands that change many keys, killed while they run. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { expect, test } from "vitest";
import { connect, putOp } from "../../../packages/client/src/index.ts";
import { freePort, Member, must, ourBin, run, temporaryFolder, until, writeBarrier } from "../harness/processes.ts";

const KEYS = 10_000;
const KEYS_PER_TXN = 100;

test("a revert of 10,000 deleted keys that is killed twice is completed by the next run", async () => {
  using folder = temporaryFolder("revert");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d") });
  await using client = await connect({ endpoints: member.endpoint });
  for (let i = 0; i < KEYS; i += KEYS_PER_TXN) {
    // The values cover all 256 byte values, so any conversion to text would corrupt them.
    const bytesOf = (n: number) => Uint8Array.from({ length: 20 }, (_, at) => (n * 7 + at * 13) % 256);
    const puts = Array.from({ length: KEYS_PER_TXN }, (_, n) => putOp(`k/${i + n}`, bytesOf(i + n)));
    await client.kv
      .txn()
      .then(...puts)
      .commit();
  }
  const list = async (): Promise<string[]> => {
    const pairs: string[] = [];
    for await (const { kvs } of client.kv.getStream("k/", { prefix: true })) {
      pairs.push(...kvs.map(({ key, value }) => `${key} ${Buffer.from(value).toString("hex")}`));
    }
    return pairs;
  };
  const before = await list();
  const { header } = await client.kv.delete("k/", { prefix: true });
  const words = ["--endpoints", member.endpoint, "revert", "--prefix", "k/", `--rev=${(header?.revision ?? 0) - 1}`];

  const countKeys = async () => (await client.kv.get("k/", { prefix: true, countOnly: true })).count;
  for (const share of [0, 0.3]) {
    const command = spawn(path.join(ourBin, "etcdctl"), words, { stdio: "ignore" });
    const ended = once(command, "close");
    await until("some keys are back", async () => (await countKeys()) > share * KEYS);
    command.kill("SIGKILL");
    await ended;
  }
  await writeBarrier(client);
  const missing = KEYS - (await countKeys());
  expect(await must("etcdctl", words)).toBe(`${missing} keys put, 0 keys deleted\n`);
  expect(await list()).toEqual(before);
  expect(await must("etcdctl", words)).toBe("0 keys put, 0 keys deleted\n");
});

test("export names the endpoint that it cannot reach", async () => {
  const endpoint = `127.0.0.1:${await freePort()}`;
  const { code, stderr } = await run("etcdctl", ["--endpoints", endpoint, "--command-timeout=200ms", "export"]);
  expect(stderr).toContain(`Error: context deadline exceeded: cannot reach ${endpoint} (`);
  expect(code).toBe(1);
});
