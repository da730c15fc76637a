/** `get` with a sort or a revision filter, on a database that is too large for one response. With ETCD_REAL_BIN, on etcd. */
import { connect } from "@etcd-ts/client";
import { KV, SortOrder, SortTarget } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { metricOf } from "../harness/auto-defrag.ts";
import { Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";

const KEYS = 150;
const { Ascend, Descend } = SortOrder;

it("prints what one request returns, but reads it in pages", async () => {
  using folder = temporaryFolder("get-ordered");
  await using member = await Member.start({
    dataDir: `${folder.path}/data`,
    bin: realBin ?? ourBin,
    flags: ["--unsafe-no-fsync"],
  });
  await using client = await connect({ endpoints: [member.endpoint] });
  for (let i = 0; i < 52; i++) await client.put("/ballast", Buffer.alloc(1e6));
  for (const step of [7, 11]) {
    for (let i = 0; i < KEYS; i++) await client.put(`/k/${(i * step) % KEYS}`, `${(i * 13) % KEYS}`);
  }
  const ctl = (line: string) => must("etcdctl", [`--endpoints=${member.endpoint}`, ...line.split(" "), "-w", "json"]);
  await until("the size is reported", async () => JSON.parse(await ctl("endpoint status"))[0].Status.dbSizeInUse > 5e7);
  const rangeCalls = () =>
    metricOf(member, 'grpc_server_started_total{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"}');

  for (const [flags, request] of [
    ["--order=DESCEND", { sortOrder: Descend }],
    ["--sort-by=CREATE", { sortTarget: SortTarget.Create }],
    ["--sort-by=MODIFY --order=DESCEND --limit=3", { sortTarget: SortTarget.Mod, sortOrder: Descend, limit: 3 }],
    ["--sort-by=VALUE --order=ASCEND --keys-only", { sortTarget: SortTarget.Value, sortOrder: Ascend, keysOnly: true }],
    ["--min-mod-rev=300", { minModRevision: 300 }],
    ["--max-create-rev=100 --limit=20 --rev=200", { maxCreateRevision: 100, limit: 20, revision: 200 }],
    ["--min-mod-rev=9999", { minModRevision: 9999 }],
  ] as const) {
    const span = { key: Buffer.from("/k/"), rangeEnd: Buffer.from("/k0") };
    const whole = await client.call(KV.methods.range, { ...span, ...request });
    const before = await rangeCalls();
    const { kvs = [], count, more = false } = JSON.parse(await ctl(`get --prefix /k/ ${flags}`));
    expect((await rangeCalls()) - before, flags).toBeGreaterThan(2);
    const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString("base64");
    expect([kvs.map((kv: Record<string, string>) => [kv["key"], kv["value"] ?? ""]), count, more], flags).toEqual([
      whole.kvs.map(({ key, value }) => [base64(key), base64(value)]),
      whole.count,
      whole.more,
    ]);
  }
});
