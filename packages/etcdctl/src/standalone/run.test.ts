import { fromBytes, type Io, processIo, toBytes } from "@etcd-ts/cli";
import type { MethodInfo } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { type ContextMaker, makeContext } from "../connect/make-context.ts";
import type { CallClient } from "../context.ts";
import { runOrHandOver } from "./run.ts";

/** Returns what happens up to the hand-over. `answer` gives the response of each call. */
async function eventsOf(line: string, answer: (io: Io) => object = () => ({})): Promise<string[]> {
  const events: string[] = [];
  const output = (name: string) => ({
    isTerminal: false,
    write(piece: string | Uint8Array) {
      events.push(`${name} ${fromBytes(typeof piece === "string" ? toBytes(piece) : piece).slice(0, 12)}`);
    },
  });
  const real = processIo(line.split(" "));
  const read = () => Promise.reject(new Error(String(events.push("read"))));
  const input = { ...real.input, readAll: read, readLine: read };
  const contextOf: ContextMaker = (command, flags, io, trace) => {
    const context = makeContext(command, flags, io, trace);
    const call = async (method: MethodInfo<object, object>) => {
      events.push("call");
      return method.response.decode(method.response.encode(answer(io)));
    };
    return {
      ...context,
      connectFully: () => Promise.reject(new Error("the test has no streams")),
      async connect(options) {
        const connected = await context.connect(options);
        return { ...connected, client: { call, endpoints: [] } as unknown as CallClient };
      },
    };
  };
  const io = { ...real, env: {}, input, out: output("out"), err: output("err") };
  // Like the real one, it does not return.
  const replace = (): never => {
    events.push("node");
    throw new Error("replaced");
  };
  await runOrHandOver(io, replace, contextOf).catch(({ message }) => expect(message).toBe("replaced"));
  return events.includes("node") ? events.slice(0, events.indexOf("node") + 1) : events;
}

test("a short command runs to its end, with its output in order", async () => {
  expect(await eventsOf("del a b")).toEqual(["call", "err In etcd v3.6", "out 0\n"]);
});

test.each([
  "role list",
  "lease keep-alive 1",
  "member remove 1",
  "put key",
  "get",
  "get a --user=someone",
  "get a --user=someone:secret",
  "del a b --cacert=/dev/null",
  `get a --cacert=${import.meta.filename}`,
])("`%s` goes to Node before anything has happened", async (line) => {
  expect(await eventsOf(line)).toEqual(["node"]);
});

test("a call that the quick client gives up goes to Node, without the warning before it", async () => {
  const giveUp = (io: Io) => io.handOver?.() ?? {};
  expect(await eventsOf("del a b", giveUp)).toEqual(["call", "node"]);
});

test("a write that has failed is not repeated", async () => {
  const fail = () => {
    throw new Error("lost");
  };
  expect(await eventsOf("put a b", fail)).toEqual(["call", "err Error: lost\n"]);
});

test("nothing is printed before a hand-over between two pages", async () => {
  let pages = 0;
  const events = await eventsOf("get a --prefix", (io) => {
    if (++pages === 3) io.handOver?.();
    return { header: { revision: 1 }, kvs: [{ key: toBytes(`a${pages}`) }], more: pages < 3, count: 3 };
  });
  expect(events.filter((event) => event !== "call")).toEqual(["node"]);
});
