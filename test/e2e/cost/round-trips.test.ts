/** No job takes a round trip for each key, lease or version, which would take minutes from another continent. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { KV, Lease } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { mapBounded } from "../../../packages/cli/src/index.ts";
import { Member, must, realBin, temporaryFolder } from "../harness/processes.ts";
import { costOf } from "./meter.ts";
import { CountingRelay } from "./relay.ts";

const COUNT = 400;
/** The jobs take up to a quarter of COUNT. The rest is room for the pauses of a busy machine. */
const ROUND_TRIPS_MAX = 0.75 * COUNT;
const NUMBERS = Array.from({ length: COUNT }, (_, i) => i + 1);

const object = (kind: string, name: string, metadata: object = {}): string =>
  JSON.stringify({ apiVersion: "v1", kind, metadata: { name, uid: name, ...metadata } });

describe.skipIf(!realBin || process.platform !== "linux")("the round trips of a job", () => {
  let folder: ReturnType<typeof temporaryFolder>;
  let member: Member;
  let client: Client;

  beforeAll(async () => {
    folder = temporaryFolder("round-trips");
    const flags = ["--unsafe-no-fsync", "--log-level=error"];
    member = await Member.start({ bin: realBin!, dataDir: path.join(folder.path, "data"), flags });
    client = await connect({ endpoints: [member.endpoint] });
    for (const name of ["default", "shop"]) await client.put(`/registry/namespaces/${name}`, object("Namespace", name));
  });

  afterAll(async () => {
    client?.close();
    await member?.kill();
    folder[Symbol.dispose]();
  });

  const forEach = (work: (n: number) => Promise<unknown>) => mapBounded(NUMBERS, 50, work);
  const read = (prefix: string) => client.kv.get(prefix, { prefix: true });
  const stateOf = async (prefix: string) =>
    (await read(prefix)).kvs.map(({ key, value, lease }) => ({ key, value, lease }));
  const revision = async (): Promise<number> => (await read("none")).header!.revision;

  /** Runs etcdctl through the relay, checks its round trips, and returns its output. */
  async function fromAfar(line: string): Promise<string> {
    using relay = await CountingRelay.to(member.endpoint);
    const env = { ETCDCTL_ENDPOINTS: relay.endpoint, ETCDCTL_COMMAND_TIMEOUT: "120s", XDG_STATE_HOME: folder.path };
    const output = await must("etcdctl", line.split(" "), { env });
    expect.soft(relay.roundTrips, line).toBeGreaterThan(1);
    expect.soft(relay.roundTrips, line).toBeLessThan(ROUND_TRIPS_MAX);
    return output;
  }

  it("export, revert and import ask for many leases at once", async () => {
    await forEach(async (n) => {
      await client.call(Lease.methods.leaseGrant, { id: BigInt(n), ttl: 3_600 });
      await client.call(KV.methods.put, { key: Buffer.from(`/services/${n}`), lease: BigInt(n) });
    });
    const state = await stateOf("/services/");
    const before = await revision();
    const file = path.join(folder.path, "keys.jsonl");
    fs.writeFileSync(file, await fromAfar("export --prefix /services/"));

    await client.kv.delete("/services/", { prefix: true });
    await fromAfar(`revert --prefix /services/ --rev=${before}`);
    expect(await stateOf("/services/")).toEqual(state);

    await forEach((n) => client.lease.revoke(BigInt(n)));
    await fromAfar(`import ${file} --ended-leases=grant`);
    expect(await stateOf("/services/")).toEqual(state);
  });

  it("revert finds and writes many Kubernetes objects at once, each in a revision of its own", async () => {
    const prefix = "/registry/configmaps/shop/";
    const put = (n: number, more = {}) =>
      client.put(`${prefix}c${n}`, object("ConfigMap", `c${n}`, { namespace: "shop", ...more }));
    await forEach(put);
    const state = await stateOf(prefix);
    await forEach((n) => put(n, { deletionTimestamp: "2026-01-01T00:00:00Z" }));
    await forEach((n) => client.kv.delete(`${prefix}c${n}`));

    const listed = await fromAfar("deletions /registry/");
    const id = /--deletion[= ](\S+)/.exec(listed)?.[1];
    await fromAfar(`revert --deletion=${id}`);
    expect(await stateOf(prefix)).toEqual(state);
    expect(new Set((await read(prefix)).kvs.map(({ modRevision }) => modRevision)).size).toBe(COUNT);
  });

  it("history reads many versions at once, with few further requests", async () => {
    for (const n of NUMBERS) {
      await client.put("/often", `version-${n}`);
      await Promise.all(Array.from({ length: (n * n) % 7 }, () => client.put("/other", "")));
    }
    const { requests } = await costOf(member, async () => {
      const lines = await fromAfar("history /often --limit=0 -w jsonl");
      expect(lines.match(/(?<="version":)\d+/g)?.map(Number)).toEqual(expect.arrayContaining(NUMBERS));
      return 0;
    });
    expect(requests).toBeLessThan(1.25 * COUNT);
  });
});
