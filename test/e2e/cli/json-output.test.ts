/**
 * Runs every command of both tools with `-w json`, on an empty cluster and on one with leases, IDs above 2^53 and
 * binary keys. With ETCD_REAL_BIN, the cluster is etcd's.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { KV, Lease } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { etcdctl } from "../../../packages/etcdctl/src/program.ts";
import { etcdutl } from "../../../packages/etcdutl/src/program.ts";
import { cleanEnvironment, Member, must, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";

const LEASE = 2n ** 63n - 1n;
const [DECIMAL, HEX] = [`${LEASE}`, LEASE.toString(16)];
const BINARY_KEY = Buffer.from('/b/\xff\x00\n"', "latin1");
const BASE64 = BINARY_KEY.toString("base64");

interface Use {
  /** The words after the command's name. MEMBER stands for the member's ID, and PEER for its peer URL. */
  readonly args?: string;
  readonly stdin?: string;
  /** Texts in the output for the filled cluster. */
  readonly has?: readonly string[];
  /** It fails on the empty cluster. */
  readonly needsData?: true;
  /** It prints until it is stopped. */
  readonly isEndless?: true;
  /** It may exit with 1, as a busy machine gives it problems to report. */
  readonly judges?: true;
}

const TEXT = "prints text in every format, as etcd's tools do";
const NO_RESULT = "has no result to print";
const OWN_FORMAT = "prints the lines of export";
const OVER_SSH = "needs hosts; the files cluster-*.test.ts read its JSON";
const SECOND_MEMBER = "needs a second member; prints a response with the printer of the other commands of its group";

/** Every command, in the order in which they run; those of etcdutl run after the member has stopped. */
const COMMANDS: Readonly<Record<string, readonly Use[] | string>> = {
  "etcdctl get": [
    { args: "--prefix /", has: [DECIMAL, BASE64] },
    { args: "--prefix / --keys-only --limit=1" },
    { args: "absent" },
    { args: "--match /* --grep .", has: [DECIMAL, BASE64] },
  ],
  "etcdctl ls": [{ args: "/ -l --depth=0", has: [HEX, BASE64] }, { args: "/absent --tree" }],
  "etcdctl edit": "needs an editor; prints the response of put",
  "etcdctl deletions": [{ args: "--all", needsData: true }],
  "etcdctl history": [{ args: "/leased --all", has: [DECIMAL], needsData: true }],
  "etcdctl watch": [{ args: "--prefix / --rev=1", has: [DECIMAL], needsData: true, isEndless: true }],
  "etcdctl txn": [{ stdin: "\nget --prefix /\n\n\n", has: [DECIMAL, BASE64] }],
  "etcdctl lease list": [{ has: [DECIMAL] }],
  "etcdctl lease timetolive": [{ args: `${HEX} --keys`, has: [DECIMAL, BASE64] }],
  "etcdctl lease keep-alive": [{ args: `${HEX} --once`, has: [DECIMAL], needsData: true }],
  "etcdctl space": [{}, { args: "/absent/" }],
  "etcdctl space recover": [{ args: "--dry-run" }],
  "etcdctl top": [{ args: "--once --interval=500ms" }],
  "etcdctl ui": [{ isEndless: true }],
  "etcdctl doctor": [{ args: "--interval=50ms", has: ['"MEMBER"'], judges: true }],
  "etcdctl endpoint health": [{}],
  "etcdctl endpoint status": [{ has: ["DECIMAL_MEMBER"] }],
  "etcdctl endpoint hashkv": [{}],
  "etcdctl alarm list": [{}],
  "etcdctl alarm disarm": [{}],
  "etcdctl member list": [{ has: ["DECIMAL_MEMBER"] }, { args: "--hex", has: ['"MEMBER"'] }],
  "etcdctl member update": [{ args: "MEMBER --peer-urls=PEER" }],
  "etcdctl context list": [{}],
  "etcdctl snapshot save": TEXT,
  "etcdctl snapshot status": [{ args: "s.db" }],
  "etcdctl backup run": NO_RESULT,
  "etcdctl backup list": [{ args: "repository" }],
  "etcdctl backup status": [{ args: "repository" }],
  "etcdctl backup restore": [{ args: "repository --data-dir=unused --dry-run" }],
  "etcdctl backup verify": [{ args: "repository" }],
  "etcdctl backup prune": [{ args: "repository --keep-last=1 --dry-run" }],
  "etcdctl export": OWN_FORMAT,
  "etcdctl revert": [
    { args: "--prefix / --rev=1 --dry-run" },
    { args: "--prefix / --from=repository", needsData: true },
  ],
  "etcdctl import": [
    { args: "- --dry-run", stdin: `{"key":{"base64":"${BASE64}"},"value":"new","lease":"${HEX}"}\n` },
    { args: "-", stdin: '{"header":{"revision":1}}' },
  ],
  "etcdctl put": [{ args: "/leased again --ignore-lease --prev-kv", has: [DECIMAL], needsData: true }],
  "etcdctl del": [{ args: "/leased --prev-kv", has: [DECIMAL] }],
  "etcdctl lock": [{ args: "l", isEndless: true }],
  "etcdctl elect": [{ args: "e p", isEndless: true }],
  "etcdctl lease grant": [{ args: "600" }],
  "etcdctl lease revoke": [{ args: "1", needsData: true }],
  "etcdctl role list": [{}],
  "etcdctl role add": [{ args: "r" }],
  "etcdctl role grant-permission": [{ args: "r read / --prefix" }],
  "etcdctl role get": [{ args: "r" }],
  "etcdctl user list": [{}],
  "etcdctl user add": [{ args: "u:p" }],
  "etcdctl user grant-role": [{ args: "u r" }],
  "etcdctl user get": [{ args: "u" }],
  "etcdctl user passwd": [{ args: "u --interactive=false", stdin: "q\n" }],
  "etcdctl user revoke-role": [{ args: "u r" }],
  "etcdctl user delete": [{ args: "u" }],
  "etcdctl role revoke-permission": [{ args: "r / --prefix" }],
  "etcdctl role delete": [{ args: "r" }],
  "etcdctl auth status": [{}],
  "etcdctl defrag": [{ args: "--cluster --when=free>0 --dry-run" }],
  "etcdctl cluster doctor": OVER_SSH,
  "etcdctl cluster recover": OVER_SSH,
  "etcdctl cluster restore": OVER_SSH,
  "etcdctl cluster unblock": OVER_SSH,
  "etcdctl cluster defrag": OVER_SSH,
  "etcdctl cluster restart": OVER_SSH,
  "etcdctl cluster join": OVER_SSH,
  "etcdctl member add": [{ args: "l --learner --peer-urls=http://127.0.0.1:1", has: ["DECIMAL_MEMBER"] }],
  "etcdctl member remove": SECOND_MEMBER,
  "etcdctl member promote": SECOND_MEMBER,
  "etcdctl member replace": SECOND_MEMBER,
  "etcdctl move-leader": TEXT,
  "etcdctl downgrade validate": "needs a cluster of 3.6",
  "etcdctl downgrade enable": "needs a cluster of 3.6",
  "etcdctl downgrade cancel": "needs a cluster of 3.6",
  "etcdctl auth enable": TEXT,
  "etcdctl auth disable": TEXT,
  "etcdctl check perf": TEXT,
  "etcdctl check datascale": TEXT,
  "etcdctl compaction": TEXT,
  "etcdctl make-mirror": TEXT,
  "etcdctl version": TEXT,
  "etcdctl snapshot restore": [{ args: "s.db --data-dir=by-etcdctl" }],
  "etcdctl context add": NO_RESULT,
  "etcdctl context use": NO_RESULT,
  "etcdctl context remove": NO_RESULT,
  "etcdutl get": [{ args: "s.db / --prefix", has: [BASE64] }, { args: "repository /absent/ --prefix" }],
  "etcdutl ls": [{ args: "s.db / -l --depth=0", has: [HEX, BASE64] }, { args: "repository" }, { args: "data /b" }],
  "etcdutl diff": [{ args: "empty.db s.db" }, { args: "s.db data --keys" }, { args: "empty.db repository --keys" }],
  "etcdutl history": [{ args: "repository --prefix /", needsData: true }],
  "etcdutl export": OWN_FORMAT,
  "etcdutl space": [{ args: "s.db" }, { args: "data" }],
  "etcdutl hashkv": [{ args: "s.db" }],
  "etcdutl inspect": [{ args: "data", has: ['"MEMBER"'] }],
  "etcdutl check member": [{ args: "--data-dir=data", has: ['"MEMBER"'] }],
  "etcdutl check stopped": [{ args: "--data-dir=data" }],
  "etcdutl check encryption": [{ args: "s.db" }],
  "etcdutl verify": [{ args: "s.db" }, { args: "--data-dir=data" }],
  "etcdutl salvage": [{ args: "data --output=salvaged.db", has: ['"MEMBER"'] }, { args: "s.db --dry-run" }],
  "etcdutl snapshot status": [{ args: "s.db" }],
  "etcdutl snapshot save": [{ args: "offline.db --data-dir=data" }],
  "etcdutl snapshot restore": [
    { args: "s.db --data-dir=restored" },
    { args: "repository --data-dir=all --all --initial-cluster=a=PEER --dry-run" },
  ],
  "etcdutl backup": [{ args: "--data-dir=data --backup-dir=copy" }],
  "etcdutl defrag": [{ args: "--data-dir=data --dry-run" }, { args: "--data-dir=data" }],
  "etcdutl migrate": [{ args: "--data-dir=restored --to=lmdb" }],
  "etcdutl check v2store": TEXT,
  "etcdutl version": TEXT,
};

it("the table of JSON outputs has every command", () => {
  const names = [...etcdctl().leaves, ...etcdutl().leaves].map(({ fullName }) => fullName);
  const withResult = names.filter((name) => !/^\w+ (help|options|completion)\b/.test(name));
  expect(Object.keys(COMMANDS).sort()).toEqual(withResult.sort());
});

/** Returns the first line of a command that does not end. */
async function firstLine(args: readonly string[], env: Record<string, string>): Promise<string> {
  const child = spawn(path.join(ourBin, "etcdctl"), args, { env: cleanEnvironment(env) });
  let out = "";
  child.stdout.on("data", (piece) => {
    out += piece;
  });
  await until(`${args.join(" ")} prints`, () => out.includes("\n") || child.exitCode !== null);
  if (child.kill("SIGKILL")) await once(child, "close");
  return out.slice(0, out.indexOf("\n") + 1);
}

it.each(["an empty", "a filled"])("every command prints JSON for %s cluster", async (state) => {
  const isFilled = state === "a filled";
  using folder = temporaryFolder("json");
  const dataDir = path.join(folder.path, "data");
  await using member = await Member.start({ dataDir, bin: realBin ?? ourBin, flags: ["--bcrypt-cost=4"] });
  const options = { cwd: folder.path, env: { ETCDCTL_ENDPOINTS: member.endpoint } };
  const ctl = (line: string) => must("etcdctl", line.split(" "), options);
  await ctl("snapshot save empty.db");
  await ctl("backup run repository --once");
  if (isFilled) {
    await using client = await connect({ endpoints: member.endpoint });
    for (const id of [LEASE, 1n]) await client.call(Lease.methods.leaseGrant, { id, ttl: 3600 });
    for (const key of [Buffer.from("/leased"), BINARY_KEY]) {
      await client.call(KV.methods.put, { key, value: BINARY_KEY, lease: LEASE });
    }
    await ctl("backup run repository --once");
  }
  await ctl("snapshot save s.db");
  const id = BigInt(`0x${(await ctl("member list")).split(",")[0]}`);
  expect(id).toBeGreaterThan(2n ** 53n);
  const filled = (text: string): string =>
    text.replace("DECIMAL_MEMBER", `${id}`).replace("MEMBER", id.toString(16)).replace("PEER", member.peerUrl);

  for (const [name, uses] of Object.entries(COMMANDS)) {
    const [program, ...words] = name.split(" ") as ["etcdctl" | "etcdutl"];
    if (program === "etcdutl") await member.stop();
    for (const { args, stdin = "", has = [], needsData, isEndless, judges } of typeof uses === "string" ? [] : uses) {
      if (needsData && !isFilled) continue;
      const all = [...words, "-w", "json", ...(args === undefined ? [] : filled(args).split(" "))];
      const { code, stdout, stderr } = isEndless
        ? { code: 0, stdout: await firstLine(all, options.env), stderr: "" }
        : await run(program, all, { ...options, stdin });
      const what = `${program} ${all.join(" ")}: ${stdout}${stderr}`;
      expect.soft(judges && code === 1 ? 0 : code, what).toBe(0);
      const lines = stdout.split("\n").slice(0, -1);
      const isOnePerChange = /(revert|import)$/.test(name) && all.includes("--dry-run");
      if (isFilled || !isOnePerChange) expect.soft(lines, what).not.toEqual([]);
      for (const line of lines) expect.soft(() => JSON.parse(line), what).not.toThrow();
      for (const text of isFilled ? has : []) expect.soft(stdout, what).toContain(filled(text));
    }
  }
  const diff = JSON.parse(await must("etcdutl", ["diff", "empty.db", "s.db", "-w", "json"], options));
  const size = expect.any(Number);
  expect(diff.new).toEqual({ sizeBytes: size, inUseBytes: size, revision: isFilled ? 3 : 0 });
});
