import fs from "node:fs";
import { gzipSync } from "node:zlib";
import { expect, it, onTestFinished } from "vitest";
import { run, temporaryFolder, writeChanges } from "../testing/harness.ts";

const DAMAGE: Readonly<Record<string, (bytes: Buffer) => Buffer>> = {
  "a wrong sha256": (bytes) => Buffer.from(bytes.toString("latin1").replace("1000", "9000"), "latin1"),
  "a wrong sha256 in a packed file": (bytes) => gzipSync(Buffer.from(bytes).fill(0, bytes.length - 4)),
  "a cut sha256": (bytes) => bytes.subarray(0, -4),
  "a cut archive": (bytes) => gzipSync(bytes).subarray(0, -4),
};

/** Makes a new folder the working directory, where the printed commands write. */
function staged(): void {
  const before = process.cwd();
  process.chdir(temporaryFolder());
  onTestFinished(() => process.chdir(before));
  writeChanges("good.db", [
    ["/account", "balance=1000"],
    ["/other", "intact"],
  ]);
}

const printedIn = (text: string): string[] => /(?<=[` ]etcdutl )[^`]*(?=`?$)/.exec(text.trimEnd())![0].split(" ");

it.each(Object.keys(DAMAGE))("with %s, readers print and fail, and others refuse and print a salvage", async (kind) => {
  staged();
  fs.writeFileSync("bad.db", DAMAGE[kind]!(fs.readFileSync("good.db")));

  for (const line of ["get bad.db /other", "ls bad.db /", "history bad.db /other", "export bad.db", "space bad.db"]) {
    expect(await run(line.split(" ")), line).toMatchObject({
      code: 1,
      out: expect.stringMatching(/other|intact|2 keys/),
      err: expect.stringContaining("Error: bad.db is damaged"),
    });
  }
  writeChanges("empty.db", []);
  expect(await run(["diff", "empty.db", "bad.db", "--keys"])).toMatchObject({ code: 1, out: "+ /account\n+ /other\n" });

  let advice: string[] = [];
  for (const line of [
    "snapshot status bad.db",
    "hashkv bad.db",
    "snapshot save new.db --from bad.db",
    "snapshot restore bad.db --data-dir=new --dry-run",
  ]) {
    const { code, out, err } = await run(line.split(" "));
    expect({ code, out }, line).toEqual({ code: 1, out: "" });
    advice = printedIn(err);
    expect(advice, line).toEqual(["salvage", "bad.db", "--output", "salvaged.db"]);
  }
  await run(advice);
  expect(await run(["get", "salvaged.db", "/other"])).toMatchObject({ code: 0, out: "/other\nintact\n" });
});

it("a damaged WAL is damage of its data directory, but only a doubt about its database", async () => {
  staged();
  await run(["snapshot", "restore", "good.db", "--data-dir=d"]);
  const segment = `d/member/wal/${fs.readdirSync("d/member/wal").find((name) => name.endsWith(".wal"))}`;
  const descriptor = fs.openSync(segment, "r+");
  const head = Buffer.alloc(4096);
  fs.readSync(descriptor, head);
  fs.writeSync(descriptor, "X", head.indexOf("localhost"));
  fs.closeSync(descriptor);

  const refused = await run(["snapshot", "save", "new.db", "--data-dir=d"]);
  expect([refused.code, printedIn(refused.err)[0]]).toEqual([1, "salvage"]);
  expect(await run(["get", "d", "/other"])).toMatchObject({ code: 1, out: "/other\nintact\n" });
  expect(await run(["snapshot", "restore", "d/member/snap/db", "--data-dir=new", "--skip-hash-check"])).toMatchObject({
    code: 0,
    err: expect.stringContaining("the WAL is damaged"),
  });
});

it.each(["--data-dir", "--from"])("snapshot save %s asks for a WAL that is not in its place", async (flag) => {
  staged();
  await run(["snapshot", "restore", "good.db", "--data-dir=d", "--wal-dir=log"]);
  const refused = await run(["snapshot", "save", "new.db", flag, "d"]);
  expect(refused).toMatchObject({ code: 1, err: expect.stringContaining("pass the --wal-dir") });
  expect(fs.existsSync("new.db")).toBe(false);

  expect((await run(["snapshot", "save", "whole.db", flag, "d", "--wal-dir=log"])).code).toBe(0);
  expect((await run(printedIn(refused.err))).code).toBe(0);
  expect((await run(["get", "new.db", "/other"])).out).toBe("/other\nintact\n");
});
