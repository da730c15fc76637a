// Computes candidates for the completion scripts. Keys, users, roles, leases and members are requested from the cluster
// with a short timeout.
import {
  type Candidates,
  completing,
  Flags,
  fromBytes,
  hex16,
  hexId,
  type Io,
  toBytes,
  writeCandidates,
} from "@etcd-ts/cli";
import { Auth, Cluster, KV, Lease } from "@etcd-ts/client/wire";
import type { CallClient } from "./context.ts";
import { prefixRange } from "./args/keys.ts";
import type { ContextMaker } from "./connect/make-context.ts";
import { contextsPath, readContexts } from "./contexts/file.ts";
import { etcdctl } from "./program.ts";

const CALL_TIMEOUT_MS = 1_000;
const KEYS_MAX = 200;

const none: Candidates = { words: [] };

export async function runComplete(io: Io, contextOf: ContextMaker): Promise<void> {
  const quiet: Io = { ...io, err: { isTerminal: false, write: () => {} } };
  writeCandidates(io, await candidates(quiet, contextOf));
}

async function candidates(io: Io, contextOf: ContextMaker): Promise<Candidates> {
  const words = io.argv.slice(1);
  const typed = words.pop() ?? "";
  const program = etcdctl();
  const found = completing(program, words, typed);
  if (found.kind === "names") return found.candidates;
  const isFlag = found.kind === "flagValue";
  const kind = isFlag ? found.flag.name().replace(/^confirm$/, "context") : found.argumentKind;
  if (isFlag && kind !== "endpoints" && kind !== "context") return none;
  const command = isFlag ? program : found.command;
  try {
    if (kind === "context") return contexts(io, isFlag ? found.written : "");
    await using connected = await contextOf(command, new Flags(command), io).connect({ isReading: true });
    const { client } = connected;
    if (isFlag) return await endpoints(client, found.written);
    return (await fetchers[found.argumentKind]?.(client, typed)) ?? none;
  } catch {
    return none;
  }
}

const options = { timeoutMs: CALL_TIMEOUT_MS };

/** Returns the client URLs of the members. */
async function endpoints(client: CallClient, written: string): Promise<Candidates> {
  const { members } = await client.call(Cluster.methods.memberList, {}, options);
  const words = members.flatMap(({ name, clientUrls }) => clientUrls.map((url) => [`${written}${url}`, name] as const));
  return { words, next: "nospace" };
}

function contexts({ env }: Io, written: string): Candidates {
  const { byName } = readContexts(contextsPath(env));
  return { words: [...byName].map(([name, saved]) => [`${written}${name}`, saved.endpoints.join(",")] as const) };
}

/** Fetches candidates by kind of argument. */
const fetchers: Readonly<Record<string, (client: CallClient, typed: string) => Promise<Candidates>>> = {
  permission: () => Promise.resolve({ words: ["read", "write", "readwrite"].map((word) => [word, ""] as const) }),
  async key(client, typed) {
    const range = prefixRange(toBytes(typed));
    const request = { ...range, keysOnly: true, limit: KEYS_MAX, serializable: true };
    const { kvs } = await client.call(KV.methods.range, request, options);
    const keys = kvs.map(({ key }) => fromBytes(key));
    return keyCandidates(keys, typed);
  },
  async user(client) {
    const { users } = await client.call(Auth.methods.userList, {}, options);
    return { words: users.map((user) => [user, ""] as const) };
  },
  async role(client) {
    const { roles } = await client.call(Auth.methods.roleList, {}, options);
    return { words: roles.map((role) => [role, ""] as const) };
  },
  async lease(client) {
    const { leases } = await client.call(Lease.methods.leaseLeases, {}, options);
    return { words: leases.map(({ id }) => [hex16(id), ""] as const) };
  },
  async member(client) {
    const { members } = await client.call(Cluster.methods.memberList, {}, options);
    return { words: members.map(({ id, name }) => [hexId(id), name] as const) };
  },
};

/** Returns one candidate for each distinct key prefix up to the first `/` after `typed`, or else the whole key. */
export function keyCandidates(keys: readonly string[], typed: string): Candidates {
  const steps = new Map<string, number>();
  for (const key of keys) {
    const slash = key.indexOf("/", typed.length);
    const step = slash < 0 ? key : key.slice(0, slash + 1);
    steps.set(step, (steps.get(step) ?? 0) + 1);
  }
  const words = [...steps].map(([step, count]) => [step, step.endsWith("/") ? `${count} keys` : ""] as const);
  return words.some(([step]) => step.endsWith("/")) ? { words, next: "nospace" } : { words };
}
