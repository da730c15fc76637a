/** Commands that read in pages, with a reader that pauses while the cluster changes. With ETCD_REAL_BIN, on etcd. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { type Client, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { cleanEnvironment, must, ourBin, realBin, until } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const KEYS = 6_000;
const bin = realBin ?? ourBin;

async function fill(client: Client): Promise<void> {
  for (let first = 0; first < KEYS; first += 125) {
    const success = Array.from({ length: 125 }, (_, i) =>
      putOp(`/k/${first + i}-${"k".repeat(100)}`, "v".repeat(1000)),
    );
    await client.call(KV.methods.txn, { success });
  }
}

it.each([
  ["get --prefix /k/", /^\/k\//gm, KEYS, {}],
  ["get --prefix /k/", /^\/k\//gm, KEYS, { TMPDIR: "/nonexistent" }],
  ["get --prefix /k/ -w json", /"key"/g, KEYS, {}],
  ["export --prefix /k/", /^\{"key"/gm, KEYS, {}],
  ["revert --prefix /k/ --rev=1 --dry-run", /DELETE/g, KEYS, {}],
  ["history /changing --limit=0", /^revision/gm, 200, {}],
])(
  "%s prints everything, although the cluster is lost while its reader pauses (%#)",
  async (line, item, count, env) => {
    await using cluster = await TestCluster.start({ bins: [bin] });
    const client = await cluster.client;
    await fill(client);
    // Each output must exceed the pipe's buffer. Otherwise the command ends, and Node discards what is unread.
    for (let i = 0; i < 200; i++) await client.put("/changing", `${i} ${"v".repeat(400)}\n`.repeat(50));
    const [slot] = cluster.slots;
    const args = [`--endpoints=${slot?.endpoint}`, "--command-timeout=20s", ...line.split(" ")];
    const child = spawn(path.join(ourBin, "etcdctl"), args, { env: cleanEnvironment(env) });
    const closed = once(child, "close");
    await once(child.stdout, "readable");
    await slot?.member?.kill();
    const out = Buffer.concat(await child.stdout.toArray()).toString();
    expect([out.match(item)?.length, await closed]).toEqual([count, [0, null]]);
  },
);

it("get --consistency=s lists all keys of a member without a quorum", async () => {
  await using cluster = await TestCluster.start({ bins: [bin, bin] });
  await fill(await cluster.client);
  const [first, second] = cluster.slots;
  const at = `--endpoints=${first?.endpoint}`;
  await until("the member has all keys", () => must("etcdctl", [at, "get", "absent"]));
  await second?.member?.kill();
  const out = await must("etcdctl", [at, "get", "--prefix", "/k/", "--consistency=s", "--keys-only"]);
  expect(out.match(/^\/k\//gm)).toHaveLength(KEYS);
});
