import { createSocket } from "node:dgram";
import { once } from "node:events";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { type NameSources, Names } from "./index.ts";

const TYPES: Record<number, string> = { 1: "A", 28: "AAAA", 33: "SRV" };
const SRV = Buffer.from("00000000094b016d076578616d706c6500", "hex");

/** Starts a name server. `records` has the data by `TYPE name`; null means that the question gets no answer. */
async function namesWith(records: Record<string, Buffer | null>, sources: Partial<NameSources> = {}) {
  const asked: string[] = [];
  const server = createSocket("udp4", (query, { address, port }) => {
    const labels = [];
    let at = 12;
    for (; query[at]; at += query.readUInt8(at) + 1)
      labels.push(query.toString("latin1", at + 1, at + 1 + query.readUInt8(at)));
    const question = `${TYPES[query.readUInt16BE(at + 1)]} ${labels.join(".").toLowerCase()}`;
    asked.push(question);
    const data = records[question];
    if (data === null) return;
    const header = [0x85, data ? 0x80 : 0x83, 0, 1, 0, data ? 1 : 0, 0, 0, 0, 0];
    const answer = data ? [0xc0, 12, ...query.subarray(at + 1, at + 5), 0, 0, 1, 0, 0, data.length, ...data] : [];
    server.send(
      Buffer.from([...query.subarray(0, 2), ...header, ...query.subarray(12, at + 5), ...answer]),
      port,
      address,
    );
  });
  onTestFinished(() => void server.close());
  await once(server.bind(0, "127.0.0.1"), "listening");
  const system = vi.fn(() => Promise.reject(new Error("unknown to the system")));
  const servers = [`127.0.0.1:${server.address().port}`];
  return {
    asked,
    system,
    names: new Names({ hosts: () => "", resolvConf: () => "search .", servers, system, ...sources }),
  };
}

test.each([
  ["search a.test b.test", ["_e._tcp.etcd", "_e._tcp.etcd.a.test", "_e._tcp.etcd.b.test"]],
  ["domain x\nsearch a.test b.test # c\noptions ndots:5", ["_e._tcp.etcd.a.test", "_e._tcp.etcd.b.test"]],
])("resolveSrv() follows %j", async (text, order) => {
  const { names, asked } = await namesWith({ "SRV _e._tcp.etcd.b.test": SRV }, { resolvConf: () => text });
  expect(await names.resolveSrv("_e._tcp.etcd")).toMatchObject([{ name: "m.example", port: 2379 }]);
  expect(asked).toEqual(order.map((name) => `SRV ${name}`));
  await expect(names.resolveSrv("_e._tcp.etcd.")).rejects.toMatchObject({ code: "ENOTFOUND" });
});

describe.skipIf(process.platform !== "linux")("addressesOf()", () => {
  const ip = (last: number) => Buffer.from([127, 0, 0, last]);

  test("prefers the hosts file, and puts IPv4 first", async () => {
    const { names, asked } = await namesWith(
      {},
      { hosts: () => "::1 x Member\n# 10.0.0.1 member\n127.0.0.9\tmember\n10.0.0.2 members" },
    );
    expect([await names.addressesOf("member"), asked]).toEqual([["127.0.0.9", "::1"], []]);
  });

  test("sees a new address at once, whatever the time to live", async () => {
    const records = { "A m.a.test": ip(2) };
    const { names } = await namesWith(records, { resolvConf: () => "search a.test" });
    expect(await names.addressesOf("m")).toEqual(["127.0.0.2"]);
    records["A m.a.test"] = ip(3);
    expect(await names.addressesOf("m")).toEqual(["127.0.0.3"]);
  });

  test("answers while other names, and the name's IPv6 question, get no answer", async () => {
    const dead = ["a", "b", "c", "d", "e"].map((name) => `${name}.test`);
    const silent = Object.fromEntries(
      dead.flatMap((name) => [
        [`A ${name}`, null],
        [`AAAA ${name}`, null],
      ]),
    );
    const { names, system } = await namesWith({ ...silent, "A m.test": ip(2), "AAAA m.test": null });
    const settled = vi.fn();
    for (const name of dead) names.addressesOf(name).then(settled, settled);
    expect(await names.addressesOf("m.test")).toEqual(["127.0.0.2"]);
    expect([settled.mock.calls, system.mock.calls]).toEqual([[], []]);
  });

  test("asks the system for a name that DNS does not know", async () => {
    const { names } = await namesWith({}, { system: async () => [{ address: "127.0.0.7", family: 4 }] });
    expect(await names.addressesOf("printer.local")).toEqual(["127.0.0.7"]);
  });
});
