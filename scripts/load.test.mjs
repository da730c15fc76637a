// The launchers and the cache of bytecode in bin/load.js, with a small program in place of etcdctl.
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";

let folder;
const inFolder = (...names) => path.join(folder, ...names);
const cacheFiles = () => fs.readdirSync(inFolder("cache/etcd-ts")).map((name) => inFolder("cache/etcd-ts", name));

function writeProgram(word) {
  fs.writeFileSync(inFolder("dist/word.cjs"), `exports.word = "${word}";`);
  fs.writeFileSync(inFolder("dist/tool.cjs"), `console.log(require("./word.cjs").word);\n// build ${word}\n`);
}

function run(env = { XDG_CACHE_HOME: inFolder("cache") }, flags = []) {
  const code = 'require("./bin/load.js")("tool", "other")';
  return execFileSync(process.execPath, [...flags, "-e", code], { cwd: folder, env, encoding: "utf8" });
}

beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-load-"));
  fs.cpSync(path.join(import.meta.dirname, "../bin"), inFolder("bin"), { recursive: true });
  fs.mkdirSync(inFolder("dist"));
  writeProgram("one");
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

it("the second run uses the bytecode of the first, and a new build of the same length does not", () => {
  expect(run()).toBe("one\n");
  // Only the bytecode still has the first word.
  fs.writeFileSync(inFolder("dist/word.cjs"), 'exports.word = "two";');
  expect(run()).toBe("one\n");
  writeProgram("two");
  expect(run()).toBe("two\n");
});

it("bytecode that others may write is ignored", () => {
  run();
  fs.writeFileSync(inFolder("dist/word.cjs"), 'exports.word = "two";');
  fs.chmodSync(cacheFiles()[0], 0o666);
  expect(run()).toBe("two\n");
});

it("a program that has saved its bytecode does not save it again at its exit", () => {
  fs.writeFileSync(inFolder("dist/tool.cjs"), 'setImmediate(() => require("./word.cjs"));\n// build late\n');
  const env = { XDG_CACHE_HOME: inFolder("cache") };
  execFileSync(process.execPath, ["-e", 'require("./bin/load.js")("tool", "other")()'], { cwd: folder, env });
  expect(fs.readFileSync(cacheFiles()[0], "latin1")).not.toContain('word.cjs",');
});

it("a run in which V8 has dropped the bytecode of the start saves none", () => {
  const collect = "for (let round = 0; round < Number(process.env.ROUNDS); round++) gc();";
  fs.writeFileSync(inFolder("dist/tool.cjs"), `setImmediate(() => { ${collect} });\n// build long\n`);
  const env = { XDG_CACHE_HOME: inFolder("cache") };
  const flags = ["--expose-gc", "--stress-flush-code"];
  run({ ...env, ROUNDS: "3" }, flags);
  expect(fs.existsSync(inFolder("cache"))).toBe(false);
  run({ ...env, ROUNDS: "0" }, flags);
  expect(cacheFiles()).toHaveLength(1);
});

it("a cut cache is replaced", () => {
  run();
  const [file] = cacheFiles();
  const { size } = fs.statSync(file);
  for (const length of [size - 1, 10, 0]) {
    fs.truncateSync(file, length);
    expect(run()).toBe("one\n");
    expect(fs.statSync(file).size).toBe(size);
  }
});

it("a damaged cache is not used", () => {
  run();
  const [file] = cacheFiles();
  fs.writeFileSync(file, fs.readFileSync(file, "latin1").replace("one", "bad"), "latin1");
  expect(run()).toBe("one\n");
});

it("the program runs without a usable cache folder, and writes none with NODE_DISABLE_COMPILE_CACHE", () => {
  expect(run({})).toBe("one\n");
  expect(run({ XDG_CACHE_HOME: inFolder("dist/word.cjs") })).toBe("one\n");
  expect(run({ XDG_CACHE_HOME: inFolder("cache"), NODE_DISABLE_COMPILE_CACHE: "1" })).toBe("one\n");
  expect(fs.existsSync(inFolder("cache"))).toBe(false);
});

it("a home that is a member's data directory gets no cache", () => {
  fs.mkdirSync(inFolder("home/member/snap"), { recursive: true });
  run({ HOME: inFolder("home") });
  expect(fs.readdirSync(inFolder("home"))).toEqual(["member"]);
});

it.for(["etcdctl", "etcdutl", "etcd", "etcd-ts"])("%s says in one line that its package was not built", (name) => {
  fs.rmSync(inFolder("dist"), { recursive: true });
  const { status, stdout, stderr } = spawnSync(process.execPath, [inFolder("bin", name)], { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 1, stdout: "" });
  expect(stderr).toMatch(/^Error: etcd-ts in .* has not been built, .* Uninstall it, .* --ignore-scripts=false\.\n$/);
});

const ENTRIES = ["bin/etcdctl", "bin/etcdutl", "bin/etcd", "bin/etcd-ts"].concat(
  ["ensure", "demo", "test", "tasks", "start"].map((name) => `scripts/${name}.mjs`),
);

it.for(ENTRIES)("%s says in one line that Node is too old", (entry) => {
  fs.writeFileSync(inFolder("old.cjs"), 'Object.defineProperty(process.versions, "node", { value: "26.9.0" });');
  // Node 20 cannot load TypeScript, and would fail at such an import before the check.
  const words = ["--no-strip-types", "-r", inFolder("old.cjs"), path.join(import.meta.dirname, "..", entry), "--help"];
  const { status, stdout, stderr } = spawnSync(process.execPath, words, { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 1, stdout: "" });
  expect(stderr).toMatch(/^Error: etcd-ts needs Node 26\.10 or newer, .* standalone programs.*\n$/);
});
