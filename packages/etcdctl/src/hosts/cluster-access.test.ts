import { expect, it } from "vitest";
import type { CommandContext } from "../context.ts";
import { ClusterAccess } from "./cluster-access.ts";
import type { Machine } from "./machine.ts";
import type { Session } from "./session.ts";
import { Settings } from "./settings.ts";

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

const settings = new Settings({ program: "", entries: {}, ofEtcdctl: {} });
const machineOf = (more: object) =>
  ({
    host: { address: "a" },
    tools: { isUploaded: true },
    runner: {},
    settings,
    data: { members: [] },
    ...more,
  }) as unknown as Machine;

it("a Checker takes the client URLs of the hosts' members, unless the user has given endpoints", async () => {
  const members = ["a", "b", "lost"].map((name) => ({ name, clientURLs: ["http://localhost:1", `http://${name}:1`] }));
  const machines = ["a", "b"].map((name) => machineOf({ data: { member: { name }, members } }));
  const found = await ClusterAccess.open({ context: contextOf(false), signal } as Session, machines);
  expect(found.text("doctor")).toBe("etcdctl --endpoints=http://a:1,http://b:1 doctor");
  expect((await ClusterAccess.open({ context: contextOf(true), signal } as Session, machines)).endpoints).toBe(
    "127.0.0.1:2379",
  );
});

it("a Checker says to install the tools on a node from which the run removes them", async () => {
  const node = machineOf({ runner: { clientFiles: () => ({ caFile: "", certFile: "c", keyFile: "k" }) } });
  const { laterLocation } = await ClusterAccess.open({ context: contextOf(false), signal } as Session, [node]);
  expect(laterLocation).toBe("as root on a, after you have installed etcd-ts-tools there");
});
