// When the server is started on a terminal, prints its address and commands to try, or why it did not start. The log
// goes to a file. `npm start` and `npx etcd-ts` use this.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";

const TAIL_BYTES = 1024 * 1024;

/** Advice for common errors. */
const ADVICE = [
  [
    /address already in use/,
    "stop that program, or choose free ports with --listen-client-urls and --listen-peer-urls",
  ],
  [/in use by another process/, "stop that server, or choose another directory with --data-dir"],
  [/^cannot access .*(denied|read-only)/, "choose a writable directory with --data-dir"],
];

/**
 * Runs the server in this process, with `process.argv`. `program`: URL of the server's bundle; `etcdctl`: the command
 * that starts etcdctl. Leaves the log alone if stderr is not a terminal or logging was configured.
 */
export async function startServer(program, etcdctl) {
  const args = process.argv.slice(2);
  const isConfigured =
    args[0] === "gateway" ||
    args.some((word) => /^--?(log-|config-file)/.test(word)) ||
    Object.keys(process.env).some((name) => /^ETCD_(LOG_|CONFIG_FILE)/.test(name));
  const log = process.stderr.isTTY && !isConfigured ? openLog(args) : undefined;
  if (log) {
    process.argv.splice(2, 0, "--log-outputs", log.file);
    const timer = setInterval(() => {
      if (!log.entries().some(({ msg }) => msg === "ready to serve client requests")) return;
      clearInterval(timer);
      process.stderr.write(greeting(log, etcdctl));
    }, 50).unref();
    process.on("exit", (code) => {
      // The log is empty after --version or an invalid flag.
      if (fs.statSync(log.file, { throwIfNoEntry: false })?.size === 0) fs.rmSync(log.file);
      const reason = code === 0 ? undefined : log.entries().findLast(({ error }) => error)?.error;
      if (reason === undefined) return;
      const advice = ADVICE.find(([pattern]) => pattern.test(reason))?.[1] ?? `see ${log.file}`;
      process.stderr.write(`etcd: ${reason}: ${advice}\n`);
    });
  }
  await import(program);
}

/** Returns the log file beside the data directory, or in the temporary folder if the first location is not writable. */
function openLog(args) {
  const options = { name: { type: "string", default: "default" }, "data-dir": { type: "string" } };
  const { values } = parseArgs({ args, options, strict: false });
  const dataDir = path.resolve(String(values["data-dir"] ?? `${values.name}.etcd`));
  for (const file of [`${dataDir}.log`, path.join(os.tmpdir(), `${path.basename(dataDir)}-${process.pid}.log`)]) {
    try {
      const fd = fs.openSync(file, "a+");
      const start = fs.fstatSync(fd).size;
      return { file, entries: () => readEntries(fd, start) };
    } catch {
      // Try the next one.
    }
  }
  return undefined;
}

/** Parses the complete log lines after offset `start`; reads at most the last megabyte. */
function readEntries(fd, start) {
  const { size } = fs.fstatSync(fd);
  const from = Math.max(start, size - TAIL_BYTES);
  const bytes = Buffer.alloc(Math.max(0, size - from));
  fs.readSync(fd, bytes, 0, bytes.length, from);
  return bytes
    .toString()
    .split("\n")
    .slice(from > start ? 1 : 0, -1)
    .map((line) => JSON.parse(line));
}

function greeting(log, etcdctl) {
  const found = Object.assign({}, ...log.entries());
  const [url] = found["listen-client-urls"];
  const command = /:2379$/.test(url) ? etcdctl : `${etcdctl} --endpoints ${url}`;
  const inFolder = path.relative("", log.file);
  return `
etcd is running on ${url.replace("//localhost:", "//127.0.0.1:")}. In another terminal:

  ${command} put foo bar
  ${command} get foo

Data: ${found["data-dir"]}   Log: ${inFolder.startsWith("..") ? log.file : inFolder}   Ctrl-C stops the server.
`;
}
