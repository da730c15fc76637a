/** The programs on machines where lmdb is missing, or cannot open a database. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import {
  freePort,
  Member,
  must,
  ourBin,
  realBin,
  repoRoot,
  run,
  runFile,
  temporaryFolder,
} from "../harness/processes.ts";

const lastLine = (text: string) => text.trimEnd().split("\n").at(-1);

it("the server names the cure if lmdb has no native module for the platform", async () => {
  using folder = temporaryFolder("native");
  const env = { NODE_OPTIONS: `--import="data:text/javascript,Object.defineProperty(process,'arch',{value:'none'})"` };
  const server = await run("etcd", ["--data-dir", path.join(folder.path, "d")], { env });
  const advice = /lmdb has no native module for \w+-none .* install again on this machine/;
  expect([server.code, lastLine(server.stderr)]).toEqual([1, expect.stringMatching(advice)]);
});

it("the tools restore, defragment, migrate and save a stock member without the package lmdb", async () => {
  using folder = temporaryFolder("no-lmdb");
  const at = (name: string) => path.join(folder.path, name);
  for (const name of ["bin", "dist"]) fs.cpSync(path.join(repoRoot, name), at(name), { recursive: true });
  const installed = { bin: at("bin") };
  const dataDir = `--data-dir=${at("data")}`;
  const snapshot = path.join(repoRoot, "test/conformance/testdata/fixtures/small.db");

  for (const words of [
    ["snapshot", "restore", snapshot],
    ["snapshot", "restore", snapshot, "--replace"],
    ["defrag"],
    ["migrate", "--target-version=3.5"],
    ["verify"],
    ["snapshot", "save", at("saved.db")],
  ]) {
    await must("etcdutl", [...words, dataDir], installed);
  }

  const salvage = await run("etcdutl", ["salvage", at("data"), "--output", at("salvaged.db")], installed);
  expect([salvage.code, salvage.stderr]).toEqual([1, expect.stringMatching(/^Error: lmdb has no native module.*\n$/)]);
  // `cluster recover` asks this before it stops a member.
  expect((await run("etcdutl", ["salvage", "--help"], installed)).code).toBe(1);
  const server = await run("etcd", [dataDir], installed);
  expect([server.code, lastLine(server.stderr)]).toEqual([1, expect.stringContaining("lmdb has no native module")]);

  await using member = await Member.start({ bin: realBin ?? ourBin, dataDir: at("data") });
  const keysOf = (source: string) => must("etcdctl", ["get", "", "--prefix", source], installed);
  expect(await keysOf(`--endpoints=${member.endpoint}`)).toBe(await keysOf(`--from=${snapshot}`));
});

it.skipIf(process.platform !== "linux")("the server names a limit on address space that its map exceeds", async () => {
  using folder = temporaryFolder("address-space");
  const clientUrl = `http://127.0.0.1:${await freePort()}`;
  const server = await runFile("/bin/sh", [
    "-c",
    'ulimit -v 4000000 && exec "$0" "$@"',
    path.join(ourBin, "etcd"),
    `--data-dir=${folder.path}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
  ]);
  expect([server.code, lastLine(server.stderr)]).toEqual([1, expect.stringContaining("needs 4.3 GB of address space")]);
});
