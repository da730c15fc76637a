import { spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { Worker } from "node:worker_threads";
import { expect, it } from "vitest";
import { FAILPOINTS } from "../packages/server/src/lib/failpoint.ts";

it("the shipped bundles contain no failpoint", () => {
  const dist = path.resolve(import.meta.dirname, "../dist");
  const bundles = fs.readdirSync(dist, { recursive: true }).filter((name) => /\.[cm]js$/.test(name));
  expect(bundles.length).toBeGreaterThan(5);
  for (const name of bundles) {
    const text = fs.readFileSync(path.join(dist, name), "utf8");
    expect(
      [...FAILPOINTS, "GOFAIL_HTTP"].filter((word) => text.includes(`"${word}"`)),
      name,
    ).toEqual([]);
  }
});

/** Runs a program, and returns the names of Node's modules and the files that it has loaded. */
function loadedBy(program, ...args) {
  const code = `
    const fs = require("node:fs"), { readFileSync } = fs, texts = [];
    fs.readFileSync = (file, ...rest) => {
      const content = readFileSync(file, ...rest);
      if (/\\.c?js$/.test(file)) texts.push(file, String(content));
      return content;
    };
    process.on("exit", () => fs.writeFileSync(3, [...process.moduleLoadList, ...texts].join("\\n")));
    require(process.argv[1]);`;
  const file = path.resolve(import.meta.dirname, "../bin", program);
  const options = { stdio: ["ignore", "ignore", "ignore", "pipe"], encoding: "utf8", maxBuffer: 2 ** 26 };
  // Without --require, a slow run would look for an open debugger, and load modules for that.
  return spawnSync(process.execPath, ["--require=node:fs", "-e", code, file, ...args], options).output[3];
}

it("an everyday command of etcdctl loads neither the other commands nor modules that it does not use", () => {
  const loaded = loadedBy("etcdctl", "put", "--help");
  expect(loaded.includes("Put a key")).toBe(true);
  expect(
    ["Check endpoint health", "NativeModule worker_threads", "grpc.max_"].filter((text) => loaded.includes(text)),
  ).toEqual([]);
});

it("a get loads a few files, and only those of Node's modules that it uses", async () => {
  // A thread answers with an empty range, because this one waits for the program.
  const answer = `
    const server = require("node:http2").createServer((_request, response) => {
      response.writeHead(200, { "content-type": "application/grpc" }).addTrailers({ "grpc-status": "0" });
      response.end(Buffer.from("00000000020a00", "hex"));
    });
    server.listen(0, "127.0.0.1", () => require("node:worker_threads").parentPort.postMessage(server.address().port));`;
  await using member = new Worker(answer, { eval: true });
  const [port] = await once(member, "message");

  const loaded = loadedBy("etcdctl", "get", "key", `--endpoints=127.0.0.1:${port}`);
  expect(loaded.match(/^NativeModule http2$/gm)).toHaveLength(1);
  expect(loaded.match(/^NativeModule (?:dgram|child_process|worker_threads|perf_hooks|dns|zlib)$/gm)).toBeNull();
  expect(loaded.match(/^\S+\.cjs$/gm).length).toBeLessThan(10);
});

it("etcdutl loads lmdb only for a command that needs it", () => {
  const lmdb = path.join("node_modules", "lmdb", "dist");
  expect(loadedBy("etcdutl", "version").includes(lmdb)).toBe(false);
  expect(loadedBy("etcdutl", "defrag").includes(lmdb)).toBe(false);
  expect(loadedBy("etcdutl", "salvage").includes(lmdb)).toBe(true);
});

/** Runs a tool with source maps, after `fault` has been planted where it uses the file or key "planted". */
function crashOf(fault, program, ...args) {
  const code = `
    for (const [owner, name] of [[require("node:fs"), "statSync"], [Buffer, "from"]]) {
      const original = owner[name];
      owner[name] = (text, ...rest) => {
        if (text === "planted") ${fault};
        return original(text, ...rest);
      };
    }
    require(process.argv[1]);`;
  const file = path.resolve(import.meta.dirname, "../bin", program);
  return spawnSync(process.execPath, ["--enable-source-maps", "-e", code, file, ...args], { encoding: "utf8" });
}

const GET = ["etcdctl", "get", "planted", "--endpoints=unix://none", "--user=root:secret"];

it.each([["etcdutl", "snapshot", "status", "planted"], GET])(
  "a programming error in %s prints the release and the line of the source",
  (...words) => {
    const { status, stderr } = crashOf("undefined.revision", ...words);
    expect(status).toBeGreaterThan(0);
    expect(stderr).toMatch(/^Error: .*'revision'.*\nThis is a bug.*\(etcd-ts \d/);
    expect(stderr).not.toContain("secret");
    const [, file, line] = /TypeError\n.*\n +at (?:.*\()?(.*\.ts):(\d+)/.exec(stderr);
    expect(fs.readFileSync(file, "utf8").split("\n")[line - 1]).toMatch(/statSync|Buffer\.from/);
  },
);

it("an uncaught error prints its stack, but not its fields", () => {
  const fault = 'queueMicrotask(() => { throw Object.assign(new Error("late"), { argv: process.argv }); })';
  const { status, stderr } = crashOf(fault, ...GET);
  expect(status).toBe(1);
  expect(stderr).toMatch(/^Error: late\nThis is a bug.*\nError\n +at /);
  expect(stderr).not.toContain("secret");
});

it("the source maps include the files in which the build changes the names of the programs", () => {
  const dist = path.resolve(import.meta.dirname, "../dist");
  const maps = fs.readdirSync(dist, { recursive: true }).filter((name) => name.endsWith(".map"));
  const sources = maps.flatMap((name) => JSON.parse(fs.readFileSync(path.join(dist, name), "utf8")).sources);
  expect(sources).toContainEqual(expect.stringMatching(/etcdutl\/src\/commands\/defrag\.ts$/));
});
