/** A timeout means silence: reads over a slow link, and from endpoints that stop answering. With ETCD_REAL_BIN, on etcd. */
import { once } from "node:events";
import net from "node:net";
import { connect } from "@etcd-ts/client";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { LeaseTracker } from "../../../packages/backup/src/writer/lease-tracker.ts";
import type { Batch } from "../../../packages/backup/src/writer/follower.ts";
import { Member, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { GrpcProxy } from "../harness/grpc-proxy.ts";

const VALUE = "v".repeat(1_200_000);
/** The value takes twice the timeout to arrive. */
const LINK = { bytes: 10_000, everyMs: 50 };
const TIMEOUT_MS = 3_000;

const folder = temporaryFolder("slow-link");
let member: Member;

beforeAll(async () => {
  member = await Member.start({ dataDir: `${folder.path}/data`, bin: realBin ?? ourBin, flags: ["--unsafe-no-fsync"] });
  await using client = await connect({ endpoints: [member.endpoint] });
  await client.put("/k/large", VALUE);
  await client.put("/gone", "v");
  await client.delete("/gone");
  await client.put("/other", "v");
});

afterAll(async () => {
  await member.kill();
  folder[Symbol.dispose]();
});

/** Returns an endpoint that passes on the member's bytes slowly, and only the first `bytesMax` of each connection. */
async function slowLink(bytesMax = Number.POSITIVE_INFINITY, pieceBytes = LINK.bytes): Promise<string> {
  const server = net.createServer((near) => {
    const far = net.connect(Number(new URL(member.clientUrl).port), "127.0.0.1");
    const timer = setInterval(() => {
      const bytes = near.bytesWritten < bytesMax && far.read(Math.min(far.readableLength, pieceBytes) || 1);
      if (bytes) near.write(bytes);
    }, LINK.everyMs);
    const close = () => {
      clearInterval(timer);
      near.destroy();
      far.destroy();
    };
    for (const socket of [near, far]) socket.on("error", close).on("close", close);
    near.pipe(far);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
}

const LINES = ["get --prefix /k/", "get /k/large", "export --prefix /k/", "history --prefix /k/"];
const ctl = (endpoint: string, line: string) =>
  run("etcdctl", [`--endpoints=${endpoint}`, `--command-timeout=${TIMEOUT_MS}ms`, ...line.split(" ")]);

async function getAll(endpoint: string): Promise<Map<string, string>> {
  await using client = await connect({ endpoints: [endpoint] });
  return await client.getAll("/k/", { timeoutMs: TIMEOUT_MS }).strings();
}

it("a read whose bytes still arrive does not time out", async () => {
  const endpoint = await slowLink();
  const [values, ...ended] = await Promise.all([getAll(endpoint), ...LINES.map((line) => ctl(endpoint, line))]);
  expect(values.get("/k/large")?.length).toBe(VALUE.length);
  expect(ended).toMatchObject(LINES.map(() => ({ code: 0, stdout: expect.stringContaining("/k/large") })));
});

it("a read whose bytes stop times out", async () => {
  const endpoint = await slowLink(100_000);
  const failing = expect(getAll(endpoint)).rejects.toThrow("context deadline exceeded");
  const ended = await Promise.all(LINES.map((line) => ctl(endpoint, line)));
  expect(ended).toMatchObject(LINES.map(() => ({ code: 1, stdout: "" })));
  await failing;
});

it("a backup waits for the answers that are queued behind its snapshot", { tags: ["slow"] }, async () => {
  const { code, stderr } = await ctl(await slowLink(), `backup run ${folder.path}/repository --once`);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining("warning")]);
});

it("snapshot save waits for the leader's name behind the snapshot", { tags: ["slow"] }, async () => {
  const args = [`--endpoints=${await slowLink(undefined, 7_000)}`, "snapshot", "save", `${folder.path}/saved.db`];
  const { code, stderr } = await run("etcdctl", args);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"warn"')]);
});

it("a backup whose bytes stop fails", { tags: ["slow"] }, async () => {
  const { code, stderr } = await ctl(
    await slowLink(1),
    `backup run ${folder.path}/stopped --once --command-timeout=300ms`,
  );
  expect([code, stderr]).toEqual([1, expect.stringContaining("no answer from")]);
});

it("a backup waits for a long list of leases", { tags: ["slow"] }, async () => {
  await using near = await connect({ endpoints: [member.endpoint] });
  for (let i = 0; i < 50; i++) await Promise.all(Array.from({ length: 100 }, () => near.lease.grant(3_600)));
  await using far = await connect({ endpoints: [await slowLink(undefined, 1_500)] });
  const batch = { revision: 1, leases: new Set(), hasDeletions: false } as unknown as Batch;
  const record = await new LeaseTracker(far).update(batch, { isFinal: true, timeMs: 0, patienceMs: 0 });
  expect(record?.all).toHaveLength(5_000);
});

it.skipIf(!realBin)("history names etcd's grpc-proxy, which never says that a watch has caught up", async () => {
  await using proxy = await GrpcProxy.start(folder.path, [`--endpoints=${member.endpoint}`], realBin);
  const { code, stderr } = await ctl(proxy.endpoint, "history /gone");
  expect([code, stderr]).toEqual([1, expect.stringMatching(/within 3 s.*grpc-proxy.*--endpoints/)]);
});
