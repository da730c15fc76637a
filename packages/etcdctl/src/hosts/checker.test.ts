import { expect, it } from "vitest";
import type { CommandContext } from "../context.ts";
import { checkerFor } from "./checker.ts";
import type { Machine } from "./machine.ts";

const { signal } = new AbortController();

/** Has only the default endpoint, or has it from the user. */
function contextOf(isGiven: boolean): CommandContext {
  const flags = {
    changed: (name: string) => isGiven && name === "endpoints",
    isTyped: () => false,
    string: (name: string) => (name === "auth-jwt-token" ? "token" : ""),
    list: () => ["127.0.0.1:2379"],
  };
  return { flags, endpoints: async () => flags.list(), savedContext: () => undefined } as unknown as CommandContext;
}

it("checkerFor() takes the client URLs of the hosts' members, unless the user has given endpoints", async () => {
  const members = ["a", "b", "lost"].map((name) => ({ name, clientURLs: ["http://localhost:1", `http://${name}:1`] }));
  const machines = ["a", "b"].map((name) => ({ data: { member: { name }, members } }) as unknown as Machine);
  const found = await checkerFor(contextOf(false), machines, signal);
  expect(found.text("doctor")).toBe("etcdctl --endpoints=http://a:1,http://b:1 doctor");
  expect((await checkerFor(contextOf(true), machines, signal)).endpoints).toBe("127.0.0.1:2379");
});

it("checkerFor() says to install the tools on a node from which the run removes them", async () => {
  const node = { host: { address: "a" }, tools: { isBrought: true }, controlPlane: { etcd: { flag: () => "" } } };
  const { laterPlace } = await checkerFor(contextOf(false), [node as unknown as Machine], signal);
  expect(laterPlace).toBe("as root on a, after you have installed etcd-ts-tools there");
});
