/** The built programs on Node for Windows, under the Wine that `.ci/wine` has prepared in the folder ETCD_TS_WINE. */
import { spawn } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { runInCmd } from "../harness/cmd.ts";
import { type Ended, repoRoot, runFile, temporaryFolder } from "../harness/processes.ts";

export const wineFolder = process.env["ETCD_TS_WINE"];

export interface Wine extends Disposable {
  /** A copy of the checkout's programs and scripts. */
  readonly checkout: string;
  /** A folder with `etcdctl` and `etcdutl`, which Linux can start. */
  readonly tools: string;
  node(words: readonly string[], cwd?: string): Promise<Ended>;
  cmd(line: string, cwd: string): Promise<Ended>;
}

/** Wine shows the files of Linux as the drive Z:. */
const pathOf = (file: string): string => `Z:${file.replaceAll("/", "\\")}`;

function copyPackage(name: string, checkout: string): void {
  const from = path.join(repoRoot, "node_modules", name);
  fs.cpSync(from, path.join(checkout, "node_modules", name), { recursive: true });
  const { dependencies = {} } = JSON.parse(fs.readFileSync(path.join(from, "package.json"), "utf8"));
  for (const each of Object.keys(dependencies)) copyPackage(each, checkout);
}

function copyCheckout(checkout: string): void {
  for (const name of ["bin", "dist", "scripts", "package.json"])
    fs.cpSync(path.join(repoRoot, name), path.join(checkout, name), { recursive: true });
  // The copy is built already, and has no sources.
  const ensure = `export const root = ${JSON.stringify(pathOf(checkout))};\nexport function ensure() {}\n`;
  fs.writeFileSync(path.join(checkout, "scripts/ensure.mjs"), ensure);

  copyPackage("lmdb", checkout);
  const native = path.join(checkout, "node_modules/@lmdb/lmdb-win32-x64");
  fs.cpSync(`${wineFolder}/lmdb-win32-x64`, native, { recursive: true });
  // The demo passes no NODE_OPTIONS on, so both files are also loaded with lmdb.
  const [rules, adapter] = ["windows-rules.cjs", "lmdb-module.cjs"].map((name) =>
    JSON.stringify(pathOf(path.join(import.meta.dirname, name))),
  );
  const loader = path.join(checkout, "node_modules/node-gyp-build-optional-packages");
  fs.renameSync(path.join(loader, "index.js"), path.join(loader, "original.js"));
  fs.writeFileSync(
    path.join(loader, "index.js"),
    `require(${rules});\nmodule.exports = (folder) => require(${adapter})(require("./original.js")(folder));\n`,
  );
}

/** Node under Wine cannot use a pipe of Linux, so the script passes its output on through files. */
const launcherText = (words: readonly string[]): string => `#!/bin/sh
export NODE_OPTIONS='--require "Z:${import.meta.dirname}/windows-rules.cjs"'
output=$(mktemp -d)
'${wineFolder}/wine' ${words.map((word) => `'${word}'`).join(" ")} "$@" </dev/null >"$output/1" 2>"$output/2"
code=$?
cat "$output/1"
cat "$output/2" >&2
rm -r "$output"
exit $code
`;

export function openWine(): Wine {
  const folder = temporaryFolder("wine");
  // Folders on Windows often have a space in their name.
  const checkout = path.join(folder.path, "a checkout");
  const bin = path.join(checkout, "bin");
  const tools = folder.path;
  copyCheckout(checkout);

  const writeLauncher = (name: string, ...words: string[]): string => {
    fs.writeFileSync(path.join(tools, name), launcherText(words), { mode: 0o755 });
    return path.join(tools, name);
  };
  for (const name of ["etcdctl", "etcdutl"]) writeLauncher(name, "node", pathOf(path.join(bin, name)));
  const node = writeLauncher("node", "node");
  const cmd = writeLauncher("cmd", "cmd");

  // Wine shuts down after its last program, and takes seconds to start again.
  const keeper = spawn(`${wineFolder}/wine`, ["cmd"], { stdio: ["pipe", "ignore", "ignore"] });
  return {
    checkout,
    tools,
    node: (words, cwd = checkout) => runFile(node, words, { cwd }),
    cmd: (line, cwd) => runInCmd(line, cwd, { cmd, bin, pathOf }),
    [Symbol.dispose]() {
      keeper.stdin.end("exit\r\n");
      folder[Symbol.dispose]();
    },
  };
}
