/** Tests how changes of permissions reach open watches and observers, on one member. It opens no ports. */
import { Code, PutRequest, WatchRequest, WatchResponse } from "@etcd-ts/client/wire";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { electionService } from "./api/v3/election.ts";
import { watchService } from "./api/v3/watch.ts";
import { AuthStore } from "./auth/index.ts";
import { SimpleTokens } from "./auth/simple-tokens.ts";
import { type RunningMember, startMember } from "./boot.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import type { Server } from "./etcdserver/index.ts";
import { prefixEnd, utf8Bytes, utf8Text } from "./lib/bytes.ts";
import { systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";
import { EncodedMessage } from "./rpc/index.ts";
import { removeFolders, temporaryFolder } from "./storage/testing/small-members.ts";

const ROOT = { asRoot: true } as const;
const ANN = { name: "ann", password: "pw", hashedPassword: "", options: undefined };
const ENDED = { code: Code.Unavailable };
const environment = { clock: systemClock, random: systemRandom, logger: silentLogger };
let member: RunningMember;
let server: Server;
let stop: AbortController;

const under = (prefix: string) => ({ key: utf8Bytes(prefix), rangeEnd: prefixEnd(utf8Bytes(prefix)) });
const permit = (prefix: string) =>
  server.users.roleGrantPermission({ name: "ann", perm: { permType: 0, ...under(prefix) } }, ROOT);
const forbid = (prefix: string) => server.users.roleRevokePermission({ role: "ann", ...under(prefix) }, ROOT);
const put = (key: string) => server.keys.put(PutRequest.create({ key: utf8Bytes(key) }), ROOT);
const enable = () => server.users.authEnable({}, {});
const until = (condition: () => boolean) => vi.waitUntil(condition, { interval: 1, timeout: 60_000 });

beforeEach(async () => {
  stop = new AbortController();
  const config = configFromArguments(["--data-dir", temporaryFolder(), "--unsafe-no-fsync", "--bcrypt-cost=4"]);
  const onFatal = (error: unknown) => expect.fail(String(error));
  member = await startMember(
    { ...config, clientCertAuth: true },
    { ...environment, onFatal, backendCommits: "inline" },
  );
  server = member.server;
  await server.ready;
  for (const name of ["root", "ann"]) {
    await server.users.userAdd({ ...ANN, name }, {});
    await server.users.roleAdd({ name }, {});
    await server.users.userGrantRole({ user: name, role: name }, {});
  }
  await permit("a/");
  await permit("b/");
});
afterEach(async () => {
  stop.abort();
  await member.stop();
  removeFolders();
});

interface Sender {
  readonly token?: string;
  readonly commonName?: string;
}

async function logIn(): Promise<Sender> {
  await enable();
  return { token: (await server.users.authenticate(ANN, {})).token };
}

/** Opens a stream, and waits for one response to each request. Its client reads only while `flow.paused` is unset. */
async function open(method: "watch" | "observe", requests: readonly object[], { token, commonName }: Sender) {
  const deps = { ...environment, server, config: configFromArguments([]) };
  const handler = watchService(deps).handlers[method] ?? electionService(deps).handlers[method];
  const sent: unknown[] = [];
  const flow: { paused?: Promise<void> } = {};
  const write = (message: unknown) => sent.push(message) > 0 && !flow.paused;
  const metadata = new Map([["token", token]]);
  const call = { signal: stop.signal, metadata, peer: { address: "ann", commonName }, whenOver() {} };
  const run = handler as (...args: unknown[]) => Promise<void>;
  const outcome = run(requests, { write, drained: () => flow.paused }, call).catch((error: unknown) => error);
  await until(() => sent.length === requests.length);
  return { sent, flow, outcome };
}

async function watch(sender: Sender, ...prefixes: readonly string[]) {
  const create = (prefix: string) =>
    WatchRequest.create({ requestUnion: { kind: "createRequest", value: under(prefix) } });
  const stream = await open("watch", prefixes.map(create), sender);
  const keys = () =>
    stream.sent
      .filter((message) => message instanceof EncodedMessage)
      .flatMap(({ pieces }) => WatchResponse.decode(Buffer.concat([...pieces])).events)
      .map(({ kv }) => kv && utf8Text(kv.key));
  return { ...stream, keys };
}

it.each<[string, () => Promise<unknown>]>([
  ["its permission is revoked", () => forbid("a/")],
  ["its role is revoked", () => server.users.userRevokeRole({ name: "ann", role: "ann" }, ROOT)],
  ["its role is deleted", () => server.users.roleDelete({ role: "ann" }, ROOT)],
  ["its password is changed", () => server.users.userChangePassword({ ...ANN, password: "new" }, ROOT)],
  ["it is deleted", () => server.users.userDelete({ name: "ann" }, ROOT)],
])("a user's watch and observer end without a further event when %s", async (_, change) => {
  const ann = await logIn();
  await put("a/leader");
  const watcher = await watch(ann, "a/");
  const observer = await open("observe", [{ name: utf8Bytes("a") }], ann);
  await change();
  await put("a/leader");
  expect(await watcher.outcome).toMatchObject(ENDED);
  expect(await observer.outcome).toMatchObject({ kind: expect.stringMatching(/PermissionDenied|InvalidAuthToken/) });
  expect([watcher.keys(), observer.sent.length]).toEqual([[], 1]);
});

it("enabling auth ends a quiet anonymous watch, but not one whose certificate names a permitted user", async () => {
  const anonymous = await watch({}, "a/");
  const certified = await watch({ commonName: "ann" }, "a/");
  await enable();
  expect(await anonymous.outcome).toMatchObject(ENDED);
  await server.users.userChangePassword({ ...ANN, password: "new" }, ROOT);
  await put("a/1");
  await until(() => certified.keys().length === 1);
});

it("a stream that is behind loses only its barred watcher", async () => {
  const watcher = await watch(await logIn(), "a/", "b/");
  const reading = Promise.withResolvers<void>();
  watcher.flow.paused = reading.promise;
  await put("a/1");
  await until(() => watcher.keys().length === 1);
  await put("b/1");
  await forbid("a/");
  await put("a/2");
  await put("b/2");
  reading.resolve();
  await until(() => watcher.keys().includes("b/2"));
  expect(watcher.keys()).toEqual(["a/1", "b/1", "b/2"]);
  expect(watcher.sent[3]).toMatchObject({
    watchId: 0n,
    canceled: true,
    cancelReason: expect.stringContaining("permission denied"),
  });
});

it("streams outlive their token, and a watch is checked once for a change and not for each event", async () => {
  const ann = await logIn();
  await put("a/1");
  const watcher = await watch(ann, "a/");
  const observer = await open("observe", [{ name: utf8Bytes("a") }], ann);
  using _expired = vi.spyOn(SimpleTokens.prototype, "callerOf").mockReturnValue(undefined);
  using mayRead = vi.spyOn(AuthStore.prototype, "mayRead");
  await forbid("b/");
  for (const key of ["a/1", "a/2", "a/3"]) await put(key);
  await until(() => watcher.keys().length === 3 && observer.sent.length === 2);
  expect(mayRead).toHaveBeenCalledTimes(1);
});
