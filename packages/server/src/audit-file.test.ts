import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { gunzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { AuditFile } from "./audit-file.ts";
import { systemClock } from "./lib/clock.ts";
import { parseRotationConfig } from "./log-rotation.ts";

let folder: string;
let file: string;
beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "audit-"));
  file = path.join(folder, "audit.log");
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

const logger = { isDebugEnabled: false, debug() {}, info() {}, warn() {}, error() {} };
const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 20_000, interval: 10 });
const open = (rotation?: string) =>
  AuditFile.open({
    ...{ file, logger, clock: systemClock, marker: (lines: number | undefined) => `lost ${lines ?? "some"}\n` },
    rotation: rotation === undefined ? undefined : parseRotationConfig(rotation),
  });

test("a line after a cut-off one starts on a line of its own", async () => {
  fs.writeFileSync(file, "whole\ncut");
  const log = await open();
  log.write("new\n");
  await log.close();
  expect([log.tail, fs.readFileSync(file, "utf8")]).toEqual(["whole\ncut", "whole\ncut\nnew\n"]);
});

test("a folder that does not exist is an error that names the flag", async () => {
  file = path.join(folder, "missing/audit.log");
  await expect(open()).rejects.toThrow(`--audit-log: open ${file}: no such file or directory`);
});

test.skipIf(process.platform !== "linux")("a socket, such as stdout under systemd, is an error", async () => {
  await using server = net.createServer().listen(file);
  await once(server, "listening");
  await expect(open()).rejects.toThrow(`--audit-log: ${file} is a socket`);
});

test.skipIf(process.platform !== "linux")(
  "lines that a full disk refuses are counted, and marked without a further line",
  async () => {
    fs.symlinkSync("/dev/full", file);
    const log = await open();
    for (let i = 0; i < 3; i++) log.write("line\n");
    await eventually(() => expect(log.lostLines).toBe(3));
    fs.rmSync(file);
    await eventually(() => expect(fs.readFileSync(file, "utf8")).toBe("lost 3\n"));
    await log.close();
  },
  30_000,
);

test.skipIf(process.platform !== "linux")(
  "a stalled reader costs lines, whose marker stands in their place",
  async () => {
    execFileSync("mkfifo", [file]);
    const reader = fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_NONBLOCK);
    const log = await open();
    const line = `${"x".repeat(1023)}\n`;
    for (let i = 0; i < 32 * 1024 + 5; i++) log.write(line);
    expect(log.lostLines).toBe(5);
    const { Socket } = await import("node:net");
    const socket = new Socket({ fd: reader, writable: false });
    let end = "";
    socket.on("data", (chunk) => {
      end = (end + chunk).slice(-20);
    });
    await eventually(() => expect(log.writtenLines).toBeGreaterThan(0));
    log.write("later\n");
    await eventually(() => expect(end).toContain("x\nlost 5\nlater\n"));
    await log.close();
    socket.destroy();
  },
  30_000,
);

test("the next line goes to a new file after another program has moved the old one", async () => {
  const log = await open();
  fs.renameSync(file, `${file}.1`);
  log.write("line\n");
  await log.close();
  expect([`${file}.1`, file].map((name) => fs.readFileSync(name, "utf8"))).toEqual(["", "line\n"]);
});

test("lines are written again if the file is deleted while they are on their way", async () => {
  const log = await open();
  const { stat } = fs.promises;
  vi.spyOn(fs.promises, "stat").mockImplementationOnce((name) => stat(name).finally(() => fs.rmSync(file)));
  log.write("line\n");
  await log.close();
  expect([fs.readFileSync(file, "utf8"), log.writtenLines]).toEqual(["line\n", 1]);
});

test("a truncation by another program is marked", async () => {
  const log = await open();
  log.write("copied or not\n");
  await eventually(() => expect(log.writtenLines).toBe(1));
  fs.truncateSync(file);
  log.write("line\n");
  await log.close();
  expect(fs.readFileSync(file, "utf8")).toBe("lost some\nline\n");
});

test("rotation keeps every line, in files that only their owner reads", async () => {
  const log = await open('{"maxsize": 1, "compress": true}');
  const lines = Array.from({ length: 2500 }, (_, i) => `${String(i).padEnd(999)}\n`);
  for (const line of lines) log.write(line);
  await eventually(() => expect(log.writtenLines).toBe(lines.length));
  await eventually(() =>
    expect(
      fs
        .readdirSync(folder)
        .map((name) => path.extname(name))
        .sort(),
    ).toEqual([".gz", ".gz", ".log"]),
  );
  await log.close();
  const files = fs
    .readdirSync(folder)
    .map((name) => path.join(folder, name))
    .sort();
  const read = (name: string) => (name === file ? fs.readFileSync(name) : gunzipSync(fs.readFileSync(name))).toString();
  expect(files.map(read).join("") === lines.join("")).toBe(true);
  expect(new Set(files.map((name) => fs.statSync(name).mode & 0o777))).toEqual(new Set([0o600]));
}, 30_000);

test("a file that cannot be renamed grows on, without an attempt for each write", async () => {
  // The name of a rotated file would be too long.
  file = path.join(folder, "a".repeat(250));
  const warn = vi.fn();
  const clock = Object.assign(Object.create(systemClock), { monotonicMs: () => 0 });
  const rotation = parseRotationConfig('{"maxsize": 1}');
  const log = await AuditFile.open({ file, rotation, clock, logger: { ...logger, warn }, marker: String });
  for (let i = 0; i < 1500; i++) log.write(`${"x".repeat(999)}\n`);
  await eventually(() => expect(log.writtenLines).toBe(1500));
  await log.close();
  expect(warn).toHaveBeenCalledOnce();
}, 30_000);
