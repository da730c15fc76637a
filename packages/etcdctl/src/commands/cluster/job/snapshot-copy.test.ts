import fs from "node:fs";
import { buffer } from "node:stream/consumers";
import { Readable } from "node:stream";
import { zstdDecompressSync } from "node:zlib";
import { RECEIVE_ARGUMENT, SHA256_ARGUMENT } from "@etcd-ts/cli/operations";
import { expect, it } from "vitest";
import type { Input } from "../../../hosts/execute.ts";
import { Host } from "../../../hosts/network.ts";
import type { HostWithTools } from "../../../hosts/tools.ts";
import { copyToAll } from "./state-files.ts";

const SNAPSHOT = { file: import.meta.filename, bytes: 1, sha256: "whole" };

/** @param receive returns the exit code */
function hostOf(address: string, sha256: () => string, receive: (input: Input) => Promise<number>): HostWithTools {
  const host = new Host(address, async ([program], { input = [] } = {}) => ({
    code: program === RECEIVE_ARGUMENT ? await receive(input) : 0,
    stdout: program === SHA256_ARGUMENT ? sha256() : "/dev/a 9 9 999999999 1% /",
    stderr: "",
  }));
  return { host, tools: { etcdctl: [], etcdutl: [], isUploaded: false } };
}

/** One machine under two addresses. The copy through the second takes longer, and leaves `result`. */
function oneMachine(result: string): HostWithTools[] {
  let content = "";
  const slowly = async (input: Input): Promise<number> => {
    content = "half";
    await buffer(Readable.from(input));
    content = result;
    return 0;
  };
  return [
    hostOf(
      "first",
      () => content,
      async () => 0,
    ),
    hostOf("second", () => content, slowly),
  ];
}

it("copyToAll() accepts the copy of a machine that is listed twice, unless it differs", async () => {
  await expect(copyToAll(oneMachine("whole"), SNAPSHOT, () => {})).resolves.toBeUndefined();
  await expect(copyToAll(oneMachine("other"), SNAPSHOT, () => {})).rejects.toThrow(/the copy in first:\S+ differs/);
});

it("copyToAll() sends the file compressed, and ends although one host takes none of it", async () => {
  let sent: Buffer = Buffer.alloc(0);
  const receive = async (input: Input): Promise<number> => {
    sent = await buffer(Readable.from(input));
    return 0;
  };
  const hosts = [
    hostOf(
      "full",
      () => "",
      async () => 1,
    ),
    hostOf("sound", () => "", receive),
  ];
  await expect(copyToAll(hosts, SNAPSHOT, () => {})).rejects.toThrow(/cannot store \S+ on full/);
  expect(zstdDecompressSync(sent)).toEqual(fs.readFileSync(SNAPSHOT.file));
});

it("copyToAll() names a snapshot that can no longer be read", async () => {
  const copying = copyToAll(oneMachine("half"), { ...SNAPSHOT, file: "/missing.db" }, () => {});
  await expect(copying).rejects.toThrow("cannot read /missing.db: ");
});
