// `npm run demo`: saves and restores a snapshot of a temporary server, defragments it, and brings deleted keys back,
// with the real tools. Installs and builds first if necessary. Exits with 1 if a result is wrong, and leaves nothing behind.
// @ts-check
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { parseCommandLine } from "./command-line.mjs";
import { ensure, root } from "./ensure.mjs";
import { freePorts } from "./free-ports.mjs";

/** Generous, for a busy machine. */
const STEP_MS_MAX = 120_000;

parseCommandLine(import.meta.url, {});
try {
  ensure();
} catch (error) {
  process.stderr.write(`etcd-ts: ${/** @type {Error} */ (error).message}\n`);
  process.exit(1);
}

/** @type {Set<import("node:child_process").ChildProcess>} */
const children = new Set();
let isEnding = false;
// The handlers come before the folder, so that no signal can leave it behind.
for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP"])) {
  process.on(signal, () => void end(128 + os.constants.signals[signal]));
}
process.stdout.on("error", () => void end(1));
const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-demo-"));

/** The programs get none of the user's contexts, ETCDCTL_ variables or proxies, so they cannot reach a real cluster. */
const env = {
  PATH: process.env.PATH,
  SystemRoot: process.env.SystemRoot,
  TZ: process.env.TZ,
  HOME: folder,
  TMPDIR: folder,
  TEMP: folder,
  ETCDCTL_ENDPOINTS: "",
  ETCDCTL_COMMAND_TIMEOUT: "60s",
  ETCDCTL_DIAL_TIMEOUT: "60s",
};

/** @param {number} exitCode */
async function end(exitCode) {
  if (isEnding) return;
  isEnding = true;
  await Promise.all([...children].map((child) => child.kill("SIGKILL") && once(child, "close")));
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
  process.exit(exitCode);
}

/** @param {string} text */
const print = (text) => isEnding || process.stdout.write(`${text}\n`);
/** @param {string} text */
const explain = (text) => print(`\n# ${text}`);

/**
 * Starts a program of bin/, and collects what it prints.
 * @param {string} line words, which may be in single quotes, and at the end perhaps `< FILE`
 */
function start(line) {
  if (isEnding) throw new Error("interrupted");
  const [command = "", input] = line.split(" < ");
  const [program = "", ...words] = [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
  const child = spawn(process.execPath, [path.join(root, "bin", program), ...words], {
    cwd: folder,
    env: program === "etcd" ? { PATH: env.PATH, SystemRoot: env.SystemRoot, HOME: folder, TMPDIR: folder } : env,
    timeout: program === "etcd" ? undefined : STEP_MS_MAX,
  });
  children.add(child);
  // A program that ends early shows that in its exit code.
  child.stdin.on("error", () => {}).end(input && fs.readFileSync(path.join(folder, input)));
  const output = { all: "", out: "" };
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text) => (output.all += text));
  child.stdout.on("data", (text) => (output.out += text));
  const closed = once(child, "close").finally(() => children.delete(child));
  return { child, output, closed };
}

/**
 * Prints a command line and its output, and checks the result.
 * @param {string} line
 * @param {string | RegExp} expected its standard output
 */
async function run(line, expected) {
  print(`$ ${line}`);
  const { output, closed } = start(line);
  const [code] = await closed;
  // In a pipe, the tools also write etcd's log lines.
  for (const each of output.all.split("\n")) if (each !== "" && !/[\t"]info[\t"]/.test(each)) print(each);
  if (code !== 0) throw new Error(`this command ended with exit code ${code}`);
  const isRight = typeof expected === "string" ? output.out === expected : expected.test(output.out);
  if (!isRight) throw new Error(`this command should have printed: ${expected}`);
  return output.out;
}

/** Starts a server on free ports, and points etcdctl at it. Returns a function that stops it. @param {string} dataDir */
async function serve(dataDir) {
  const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  print(`$ etcd --data-dir ${dataDir} &`);
  const { child, output, closed } = start(
    `etcd --data-dir ${dataDir} --listen-client-urls ${client} --advertise-client-urls ${client} --listen-peer-urls ${peer}`,
  );
  // Only the server's own log proves that the port is the server's.
  await new Promise((resolve, reject) => {
    child.stderr.on("data", () => output.all.includes("ready to serve client requests") && resolve(undefined));
    const fail = () => reject(new Error(`the server did not start:\n${output.all}`));
    closed.then(fail, reject);
    setTimeout(fail, STEP_MS_MAX).unref();
  });
  env.ETCDCTL_ENDPOINTS = `${client}`;
  print(`(listening on ${client})`);
  return async () => {
    child.kill("SIGTERM");
    await closed;
  };
}

async function demo() {
  print("# Start a temporary server, and write two keys.");
  const stop = await serve("demo.etcd");
  await run("etcdctl put /config/color blue", "OK\n");
  await run("etcdctl put /config/replicas 3", "OK\n");

  explain("Save a snapshot.");
  await run("etcdctl snapshot save backup.db", "Snapshot saved at backup.db\n");

  explain("Spoil a key. Then stop the server, and restore the snapshot in place.");
  await run("etcdctl put /config/color wrong", "OK\n");
  await stop();
  const restored = await run("etcdutl snapshot restore backup.db --data-dir demo.etcd --replace", /^Restored demo/m);
  const revision = Number(/^revision +(\d+)/m.exec(restored)?.[1]);
  const stopRestored = await serve("demo.etcd");
  await run("etcdctl get --prefix /config/", "/config/color\nblue\n/config/replicas\n3\n");

  explain("A deleted value keeps its disk space. Compact the history, and defragment to release that space.");
  fs.writeFileSync(path.join(folder, "large.txt"), "x".repeat(1_000_000));
  await run("etcdctl put /cache/page < large.txt", "OK\n");
  await run("etcdctl del /cache/page", "1\n");
  await run(`etcdctl compaction ${revision + 2} --physical`, `compacted revision ${revision + 2}\n`);
  if (process.platform === "win32") {
    explain("Windows cannot replace a database that is open, so stop the server for this step.");
    await stopRestored();
    const databaseBytes = () => fs.statSync(path.join(folder, "demo.etcd", "member", "snap", "db.lmdb")).size;
    const before = databaseBytes();
    await run("etcdutl defrag --data-dir demo.etcd", "");
    print(`(the database had ${before} bytes, and now has ${databaseBytes()})`);
    if (databaseBytes() >= before) throw new Error("the database has not become smaller");
    await serve("demo.etcd");
  } else {
    await run("etcdctl defrag --cluster --when 'free > 30%'", /^released .* on 1 of 1 members$/m);
  }

  explain("Start a backup. Without --once, it keeps recording every change.");
  await run("etcdctl backup run backup --once", new RegExp(`^Backed up to revision ${revision + 2} `));

  explain("Change a key. Then delete both keys by accident.");
  await run("etcdctl put /config/color green", "OK\n");
  await run("etcdctl del --prefix /config/", "2\n");
  await run("etcdctl backup run backup --once", new RegExp(`^Backed up to revision ${revision + 4} `));

  explain("The backup shows the deletion. Bring back the keys of the revision before it.");
  await run("etcdctl history --prefix /config/ --from backup", new RegExp(`${revision + 4} .*/config/replicas`));
  await run(`etcdctl revert --prefix /config/ --from backup --rev ${revision + 3}`, "2 keys put, 0 keys deleted\n");
  await run("etcdctl get --prefix /config/", "/config/color\ngreen\n/config/replicas\n3\n");

  explain("All results are right. The manual starts at docs/README.md.");
}

try {
  await demo();
  await end(0);
} catch (error) {
  if (!isEnding) process.stderr.write(`The demo has failed: ${/** @type {Error} */ (error).message}\n`);
  await end(1);
}
