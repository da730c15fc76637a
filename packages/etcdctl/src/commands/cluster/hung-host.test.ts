// The cluster commands beside a host that hangs. The watchdog's seconds pass whenever the command has nothing to do.
import os from "node:os";
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import type { Operand } from "../../hosts/machine.ts";
import { Session } from "../../hosts/session.ts";
import { FakeCluster } from "../../testing/hosts/cluster.ts";
import { HostError, orHostError } from "../../hosts/steps.ts";

vi.mock("../../hosts/own-files.ts", () => ({ readOwnFiles: () => ({ program: import.meta.filename }) }));

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
});
afterEach(() => void vi.useRealTimers().restoreAllMocks());

/** Lets time pass from the moment at which something hangs. */
async function whileHanging<T>(run: Promise<T>, hangs: () => boolean, eachSecond = (): void => {}): Promise<T> {
  for (;;) {
    const ended = await Promise.race([run.then((result) => ({ result })), nextTurn()]);
    if (ended) return ended.result;
    if (!hangs()) continue;
    vi.advanceTimersByTime(1000);
    eachSecond();
  }
}

/** From the first program that matches on, all of that host hang. Returns whether that has happened. */
function hangAt(address: string, matches: (line: string) => boolean): () => boolean {
  let hangs = false;
  const test = (line: string): boolean => {
    hangs ||= matches(line);
    return hangs;
  };
  cluster.host(address).hanging = { test };
  return () => hangs;
}

/** The upload begins, and fails. */
const lackTools = (address: string): unknown =>
  Object.assign(cluster.host(address), { system: `${os.type()} ${os.machine()}`, failing: /mkdir -pm/ });
const removalsOn = (address: string): string[] =>
  cluster.host(address).programs.filter((line) => /sh -c rm -rf/.test(line));

it("cluster doctor takes a host for unexamined at whichever of its programs it hangs", async () => {
  cluster.kill("b", "c");
  await cluster.run("doctor a b c");
  const count = cluster.host("c").programs.length;
  expect(count).toBeGreaterThan(10);

  const answers = new Set<string>();
  for (let at = 0; at < count; at++) {
    let seen = 0;
    const hangs = hangAt("c", () => seen++ === at);
    const { exit, out, err } = await whileHanging(cluster.run("doctor -w=json a b c"), hangs);
    expect([exit, err]).toEqual([1, "Waiting for c\n"]);
    answers.add(out);
  }
  expect([...answers].map((answer) => JSON.parse(answer))).toMatchObject([
    {
      hosts: [{ member: "a" }, { member: "b", state: "stopped" }, { host: "c", state: "unknown" }],
      causes: expect.arrayContaining([expect.stringContaining("c has made no progress for 30 s")]),
      next: { commands: [expect.stringMatching(/cluster restart (?:a )?b$/)] },
    },
  ]);
});

it("cluster doctor ends beside a login that hangs, and does not take that host for lost", async () => {
  cluster.kill("b", "c");
  cluster.host("b").login = "unreachable";
  cluster.host("c").login = "hangs";
  const { out } = await whileHanging(cluster.run("doctor a b c"), () => true);
  expect(out).toMatch(/^Waiting for c\n.*c has made no progress for 30 s/s);
  expect(out).not.toContain("cluster recover");
});

it("cluster doctor waits for as long as a host makes progress", async () => {
  const logIn = cluster.logIn.bind(cluster);
  let work: (() => void) | undefined;
  const read = Promise.withResolvers<void>();
  vi.spyOn(cluster, "logIn").mockImplementation(async (address) => {
    const launch = await logIn(address);
    return async (words, options) => {
      if (address !== "c" || words[0] !== "date") return launch(words, options);
      work = options?.onProgress;
      return read.promise.then(() => launch(words, options));
    };
  });
  let seconds = 0;
  const pass = (): void => (++seconds === 100 ? read.resolve() : seconds % 20 === 0 ? work?.() : undefined);
  const { exit, out } = await whileHanging(cluster.run("doctor a b c"), () => work !== undefined, pass);
  expect([exit, out.match(/Waiting.*/g), seconds >= 100]).toEqual([0, ["Waiting for c"], true]);
});

it.each(["etcd-ts-lock-held", "systemctl stop"])(
  "cluster restart names the host at `%s`, and never gives it up",
  async (text) => {
    const logIn = cluster.logIn.bind(cluster);
    const turn = Promise.withResolvers<void>();
    let hangs = false;
    vi.spyOn(cluster, "logIn").mockImplementation(async (address) => {
      const launch = await logIn(address);
      return async (words, options) => {
        const isSlow = address === "b" && words.join(" ").includes(text);
        hangs ||= isSlow;
        return isSlow ? turn.promise.then(() => launch(words, options)) : launch(words, options);
      };
    });
    let seconds = 0;
    const pass = (): void => (++seconds === 100 ? turn.resolve() : undefined);
    const { exit, out } = await whileHanging(cluster.run("restart a b c"), () => hangs && seconds < 100, pass);
    expect([exit, out.match(/Waiting for \w$/gm)]).toEqual([0, ["Waiting for b"]]);
  },
);

it("cluster doctor removes only the tools that it has uploaded, from a directory of its own", async () => {
  lackTools("b");
  await cluster.run("doctor a b c");
  expect(["a", "b"].map(removalsOn)).toEqual([
    [],
    [expect.stringMatching(/ sh \/var\/lib\/etcd-ts-tools\.[\w-]+ \S+$/)],
  ]);
});

it("the removal of the tools ends on a host that hangs, with a warning", async () => {
  lackTools("b");
  const hangs = hangAt("b", (line) => line.startsWith("sh -c rm -rf"));
  const { out, err } = await whileHanging(cluster.run("restart a b c"), hangs);
  expect(out).toContain("Waiting for b");
  expect(err.match(/may be left in .*/g)).toEqual(["may be left in b:/var/lib/etcd-ts-tools."]);
});

/** Runs the steps in the session of a command that changes the cluster. */
function inSession(steps: (session: Session) => Promise<void>): ReturnType<FakeCluster["run"]> {
  const run = Session.run.bind(Session);
  const procedure = (session: Session) => steps(session).then(() => ({ text: [], json: null }));
  vi.spyOn(Session, "run").mockImplementation((context) => run(context, procedure));
  return cluster.run("restart a");
}

it("tryLogIn() neither locks, asks nor prints, and gives up hosts that hang", async () => {
  cluster.host("d").login = "asks";
  cluster.host("e").login = "hangs";
  lackTools("b");
  hangAt("c", () => true);
  const run = inSession(async (session) => {
    const operands = [..."abcde"].map((address) => ({ address, dataDir: "" }) as Operand);
    const { reached, unreached } = await session.tryLogIn(operands);
    expect(unreached.map(({ error }) => error.message)).toEqual([
      "cannot log in to d",
      "e has made no progress for 10 s",
    ]);
    expect(cluster.host("a").lock).toBeUndefined();

    const examined = await Promise.all(reached.map((each) => orHostError(session.examine([each], undefined, []))));
    expect(examined.map((each) => (each instanceof HostError ? each.message : each[0]?.dataDir))).toEqual([
      "/var/lib/etcd",
      expect.stringMatching(/^cannot create .* on b$/),
      "c has made no progress for 10 s",
    ]);
  });
  expect(await whileHanging(run, () => true)).toMatchObject({ exit: 0, out: "", err: "" });
  expect(removalsOn("b")).toEqual([expect.stringContaining("/var/lib/etcd-ts-tools.")]);
});

it("a second Ctrl-C says what may be left, and which command prints the next step", async () => {
  lackTools("b");
  let leftovers: (() => string) | undefined;
  const run = Session.run.bind(Session);
  vi.spyOn(Session, "run").mockImplementation((context, procedure) => {
    vi.spyOn(context.io, "catchInterruption").mockImplementation((given) => {
      leftovers = given;
      return new AbortController().signal;
    });
    return run(context, procedure);
  });
  let text: string | undefined;
  const look = (): boolean => {
    text = leftovers?.();
    return false;
  };
  hangAt("b", look);
  await cluster.run("restart a b c");
  expect(text).toMatch(/^\w+: a copy of the tools may be left in b:.*\nOn a, b, c, .*`etcdctl cluster doctor`/);
});
