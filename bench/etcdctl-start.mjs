// Measures the startup time of etcdctl: `version`, and `get k` against a running server, compared with `node -e 0` and,
// if ETCD_REAL_BIN names its folder, with the real etcdctl. Goal on an idle machine: at most 1.3 times the time of
// `node -e 0`, plus 25 ms.
//
//   node bench/etcdctl-start.mjs [--endpoints=127.0.0.1:2379] [--runs=20]
import { spawnSync } from "node:child_process";
import path from "node:path";

const root = path.dirname(import.meta.dirname);
const option = (name, defaultValue) =>
  process.argv.find((word) => word.startsWith(`--${name}=`))?.slice(name.length + 3) ?? defaultValue;
const endpoints = `--endpoints=${option("endpoints", "127.0.0.1:2379")}`;
const runs = Number(option("runs", "20"));
const real = process.env.ETCD_REAL_BIN;

const ours = path.join(root, "bin", "etcdctl");
const commands = {
  "node -e 0": [process.execPath, "-e", "0"],
  "etcdctl version": [process.execPath, ours, "version"],
  "etcdctl get k": [process.execPath, ours, endpoints, "get", "k"],
  ...(real
    ? {
        "real etcdctl version": [path.join(real, "etcdctl"), "version"],
        "real etcdctl get k": [path.join(real, "etcdctl"), endpoints, "get", "k"],
      }
    : {}),
};

const times = Object.fromEntries(Object.keys(commands).map((name) => [name, []]));
// Interleaved, so that other load on the machine affects all commands equally.
for (let i = 0; i < runs; i++) {
  for (const [name, [program, ...args]] of Object.entries(commands)) {
    const start = performance.now();
    const { status } = spawnSync(program, args, { stdio: "ignore" });
    if (status !== 0) throw new Error(`${name} ended with ${status}: is a server running at ${endpoints}?`);
    times[name].push(performance.now() - start);
  }
}

const median = (list) => list.toSorted((a, b) => a - b)[Math.floor(list.length / 2)];
const goal = 1.3 * median(times["node -e 0"]) + 25;
console.log(`node ${process.version}, ${runs} runs, median and minimum in ms; the goal is ${goal.toFixed(0)}`);
for (const [name, list] of Object.entries(times)) {
  const cells = [median(list), Math.min(...list)].map((ms) => ms.toFixed(0).padStart(6));
  console.log(name.padEnd(22), ...cells);
}
