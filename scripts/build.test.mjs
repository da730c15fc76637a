import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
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
  return spawnSync(process.execPath, ["-e", code, file, ...args], options).output[3];
}

it("an everyday command of etcdctl loads neither the other commands nor modules that it does not use", () => {
  const loaded = loadedBy("etcdctl", "put", "--help");
  expect(loaded.includes("Put a key")).toBe(true);
  expect(
    ["Check endpoint health", "NativeModule worker_threads", "grpc.max_"].filter((text) => loaded.includes(text)),
  ).toEqual([]);
});

it("etcdutl loads lmdb only for a command that needs it", () => {
  const lmdb = path.join("node_modules", "lmdb", "dist");
  expect(loadedBy("etcdutl", "version").includes(lmdb)).toBe(false);
  expect(loadedBy("etcdutl", "defrag").includes(lmdb)).toBe(true);
});
