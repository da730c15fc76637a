import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { gunzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { etcdctl, rpcError } from "../../testing/harness.ts";

let folder = "";
beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "save-"));
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

const pages = Buffer.alloc(512 * 1000, "a page ");
const snapshot = Buffer.concat([pages, createHash("sha256").update(pages).digest()]);
function* blobs(whole: Buffer) {
  for (let at = 0; at < whole.length; at += 30_000) {
    const blob = whole.subarray(at, at + 30_000);
    yield { blob, remainingBytes: whole.length - at - blob.length };
  }
}
const stream = () => blobs(snapshot);

test("snapshot save --compress writes gzip to a file", async () => {
  const file = path.join(folder, "s.db.gz");
  const { exit, out } = await etcdctl(["snapshot", "save", "--compress", file], { stream });
  expect({ exit, out }).toEqual({ exit: 0, out: `Snapshot saved at ${file}\n` });
  expect(gunzipSync(fs.readFileSync(file)).equals(snapshot)).toBe(true);
  expect(fs.readdirSync(folder)).toEqual(["s.db.gz"]);
});

test.each([
  ["s.db.zst", true],
  ["s.db.xz", true],
  ["s.db.gz", false],
  ["s.db", false],
])("snapshot save --compress %s says that the file is gzip: %s", async (name, isNoted) => {
  const { exit, err } = await etcdctl(["snapshot", "save", "--compress", path.join(folder, name)], { stream });
  expect([exit, err.includes("compressed with gzip")]).toEqual([0, isNoted]);
});

test("snapshot save --compress leaves no file after a failure", async () => {
  const file = path.join(folder, "s.db.gz");
  const damaged = Buffer.from(snapshot);
  damaged[7] = 0;
  const wrong = await etcdctl(["snapshot", "save", "--compress", file], { stream: () => blobs(damaged) });
  expect(wrong.exit).toBe(5);
  expect(wrong.err).toBe("Error: sha256 checksum does not match: the download is damaged\n");
  const lost = await etcdctl(["snapshot", "save", "--compress", file], {
    *stream() {
      yield* blobs(pages);
      throw rpcError(14, "gone");
    },
  });
  expect(lost.exit).toBe(5);
  expect(lost.err).toContain("Error: rpc error: code = Unavailable desc = gone\n");
  expect(fs.readdirSync(folder)).toEqual([]);
});

test.each([
  ["damaged", Buffer.from(snapshot).fill(0, 7, 8)],
  ["without its sha256", pages],
  ["empty", Buffer.alloc(0)],
])("snapshot save fails for a download that is %s, and keeps the earlier file", async (_, wrong) => {
  const file = path.join(folder, "s.db");
  fs.writeFileSync(file, "earlier");
  for (const target of [file, "-"])
    expect((await etcdctl(["snapshot", "save", target], { stream: () => blobs(wrong) })).exit).toBe(5);
  expect([fs.readdirSync(folder), fs.readFileSync(file, "utf8")]).toEqual([["s.db"], "earlier"]);
});

test.skipIf(process.platform === "win32")("snapshot save replaces only regular files and links to them", async () => {
  const pipe = path.join(folder, "pipe");
  expect(spawnSync("mkfifo", [pipe]).status).toBe(0);
  // Like /dev/stdout when standard output is redirected to a file.
  const redirected = path.join(folder, "stdout");
  const output = fs.openSync(path.join(folder, "out"), "w");
  fs.symlinkSync(`/proc/self/fd/${output}`, redirected);
  for (const file of ["/dev/null", pipe, ...(fs.existsSync(redirected) ? [redirected] : [])]) {
    const { exit, out, err, calls } = await etcdctl(["snapshot", "save", file], { stream });
    expect({ exit, out, err, calls }).toEqual({
      exit: 128,
      out: "",
      err: `Error: ${file} is not a regular file: specify a new file, or - for standard output\n`,
      calls: [],
    });
  }
  fs.closeSync(output);
  expect(fs.lstatSync(pipe).isFIFO()).toBe(true);
  expect(fs.lstatSync(redirected).isSymbolicLink()).toBe(true);
  // As in etcd, a symlink to a file is itself replaced; its target is unchanged.
  const link = path.join(folder, "latest.db");
  fs.symlinkSync("out", link);
  expect((await etcdctl(["snapshot", "save", link], { stream })).exit).toBe(0);
  expect(fs.readFileSync(link).equals(snapshot)).toBe(true);
  expect(fs.readFileSync(path.join(folder, "out")).length).toBe(0);
});

test("snapshot save --require-leader outlasts an election, and saves if it cannot check", async () => {
  const words = ["snapshot", "save", "--require-leader", path.join(folder, "s.db")];
  let leader = 0n;
  const elected = await etcdctl(words, { stream, answers: { Status: () => ({ leader: leader++ }) } });
  expect([elected.exit, elected.err.includes("leader")]).toEqual([0, false]);
  expect(await etcdctl(words, { stream })).toMatchObject({
    exit: 0,
    err: expect.stringContaining("it is unknown whether"),
  });
});

test("snapshot save checks for a leader before its first write, which may block", async () => {
  const file = path.join(folder, "s.db");
  const sizes: number[] = [];
  const Status = () => ({ leader: BigInt(sizes.push(fs.statSync(`${file}.part`).size) - 1) });
  const { exit } = await etcdctl(["snapshot", "save", file], { stream, answers: { Status } });
  expect([exit, sizes]).toEqual([0, [0]]);
});

test("snapshot save warns of a missing leader at once, so that the wait cannot use up its time limit", async () => {
  const Status = vi.fn(() => ({ leader: 0n }));
  const words = ["snapshot", "save", "--command-timeout=5s", path.join(folder, "s.db")];
  const { exit, err } = await etcdctl(words, { stream, answers: { Status } });
  expect([exit, Status.mock.calls.length, err]).toEqual([0, 1, expect.stringContaining("has no leader")]);
});

test("snapshot save closes its file before it renames it, and reports a failed close", async () => {
  const { closeSync } = fs;
  using _close = vi.spyOn(fs, "closeSync").mockImplementation((descriptor) => {
    const { size } = fs.fstatSync(descriptor);
    closeSync(descriptor);
    if (size === snapshot.length) throw Object.assign(new Error("full"), { code: "ENOSPC", errno: -28 });
  });
  const { exit, err } = await etcdctl(["snapshot", "save", path.join(folder, "s.db")], { stream });
  expect([exit, err, fs.readdirSync(folder)]).toEqual([5, expect.stringMatching(/Error: close .*no space/), []]);
});

test("of two overlapping saves to one name, only the one with a whole file succeeds", async () => {
  const file = path.join(folder, "s.db");
  const saves = [["--compress"], []].map((flags) => etcdctl(["snapshot", "save", ...flags, file], { stream }));
  const [first, second] = await Promise.all(saves);
  expect([first?.exit, second?.exit].sort()).toEqual([0, 5]);
  const saved = fs.readFileSync(file);
  expect((first?.exit === 0 ? gunzipSync(saved) : saved).equals(snapshot)).toBe(true);
  expect(fs.readdirSync(folder)).toEqual(["s.db"]);
});

test("several endpoints without a leader get the command for the survivor with the latest data", async () => {
  const Status = (_: unknown, { endpoint }: { endpoint?: string | undefined }) => ({
    header: { memberId: 1n, revision: endpoint === "a:1" ? 5 : 6 },
  });
  const answers = { Status, Range: () => Promise.reject(new Error("no leader")) };
  const typed = await etcdctl(["--endpoints=a:1,b:1", "snapshot", "save", "-"], { answers });
  expect([typed.exit, typed.out]).toEqual([5, ""]);
  expect(typed.err).toContain("run: etcdctl --endpoints=b:1 snapshot save rescue.db\n");

  const toBucket = ["snapshot", "save", "--s3-endpoint=http://127.0.0.1:1", "s3://backups/s.db"];
  const { err } = await etcdctl(toBucket, { answers, env: { ETCDCTL_ENDPOINTS: "a:1,b:1" } });
  expect(err).toContain(`run: ETCDCTL_ENDPOINTS=b:1 etcdctl --context= ${toBucket.join(" ")}\n`);
});

const leaderless = { Status: () => ({ header: { revision: 5 } }), Range: () => Promise.reject(new Error("no leader")) };

test("a survivor is saved from its data directory if the user logs in, which needs a leader", async () => {
  const words = ["--endpoints=a:1,b:1", "--user=root:pw", "snapshot", "save", "-"];
  const { err } = await etcdctl(words, { answers: leaderless });
  expect(err).toContain("stop its etcd, and run there: etcdutl snapshot save rescue.db --data-dir DATA_DIR\n");
});

/** The member at the default endpoint has no leader, and is at revision 5. */
function besidePeer(peer: { leader: bigint; revision: number; clusterId?: bigint }) {
  const Status = (_: unknown, { endpoint }: { endpoint?: string | undefined }) =>
    endpoint === "b:1"
      ? { leader: peer.leader, header: { memberId: 2n, revision: peer.revision, clusterId: peer.clusterId ?? 1n } }
      : { header: { memberId: 1n, revision: 5, clusterId: 1n } };
  return { stream, answers: { Status, MemberList: () => ({ members: [{ id: 2n, clientUrls: ["b:1"] }] }) } };
}

test("snapshot save refuses a member that its cluster has left behind, before it writes a byte", async () => {
  let nowMs = 0;
  using _clock = vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 3_000));
  const cutOff = besidePeer({ leader: 2n, revision: 9 });
  const { exit, out, err } = await etcdctl(["snapshot", "save", "-"], cutOff);
  expect([exit, out, err]).toEqual([5, "", expect.stringContaining("--endpoints=b:1 snapshot save rescue.db\n")]);
  expect((await etcdctl(["snapshot", "save", "--require-leader=false", "-"], cutOff)).exit).toBe(0);
});

test.each([
  ["has no leader either", { leader: 0n, revision: 9 }],
  ["has no later writes", { leader: 2n, revision: 5 }],
  ["belongs to another cluster", { leader: 2n, revision: 9, clusterId: 7n }],
])("snapshot save takes a member without a leader if its peer %s", async (_, peer) => {
  const { exit, err } = await etcdctl(["snapshot", "save", path.join(folder, "s.db")], besidePeer(peer));
  expect([exit, err]).toEqual([0, expect.stringContaining("has no leader")]);
});

/** Members 1 and 2, whose revision is the next of the list at each question. */
const clusterAt = (...revisions: number[]) => ({
  Status: () => ({ leader: 1n, header: { memberId: 1n, revision: revisions.shift() }, raftAppliedIndex: 900 }),
  MemberList: () => ({ members: [{ id: 1n }, { id: 2n }] }),
  Range: () => ({}),
});

test.each([
  ["replaces one of another member", [501], 1],
  ["replaces one that its cluster has passed meanwhile", [499, 500], 1],
  ["keeps one that its cluster has not reached", [6, 6], 2],
])("snapshot save over an earlier snapshot %s", async (_, revisions, files) => {
  const file = path.join(folder, "s.db");
  fs.writeFileSync(file, "earlier");
  const lineageOf = () => ({ memberIds: ["2"], revision: 500, index: 600 });
  const { exit, err } = await etcdctl(["snapshot", "save", file], {
    stream,
    answers: clusterAt(...revisions),
    lineageOf,
  });
  expect([exit, fs.readdirSync(folder).length, err.includes("is kept as")]).toEqual([0, files, files === 2]);
  expect(fs.readFileSync(file).equals(snapshot)).toBe(true);
});

test("a compressed snapshot tells its lineage without being inflated", async () => {
  const file = path.join(folder, "s.db.gz");
  const save = (revision: number) =>
    etcdctl(["snapshot", "save", "--compress", file], { stream, answers: clusterAt(revision, revision) });
  await save(500);
  expect((await save(501)).err).not.toContain("Warning");
  expect((await save(6)).err).toContain("it has revision 501, and the new one has only 6");
  expect(gunzipSync(fs.readFileSync(file)).equals(snapshot)).toBe(true);
});

test("on a terminal, snapshot restore with a flag of etcdutl names that tool", async () => {
  const { err } = await etcdctl(["snapshot", "restore", "s.db", "--all"], { isTerminal: true });
  expect(err).toContain("Run this instead: etcdutl snapshot restore s.db --all\n");
});

test("on a terminal, a save from a member that is down names the endpoint and the cause", async () => {
  const endpoint = `unix://${folder}/down`;
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const { exit, err } = await etcdctl([`--endpoints=${endpoint}`, "snapshot", "save", path.join(folder, "s.db")], {
    isTerminal: true,
    answers: { Status: () => Promise.reject(rpcError(4, "deadline exceeded")) },
    *stream(_, signal) {
      vi.advanceTimersByTime(1_000).useRealTimers();
      yield once(signal!, "abort").then(() => signal!.throwIfAborted());
    },
  });
  expect([exit, err, fs.readdirSync(folder)]).toEqual([5, expect.stringContaining(`${endpoint}: no such socket`), []]);
});
