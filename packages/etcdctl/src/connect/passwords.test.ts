import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Flags, Io } from "@etcd-ts/cli";
import { afterAll, expect, test } from "vitest";
import { credentialsFromFlags, passwordFromFile } from "./passwords.ts";
import { etcdctl, header } from "../testing/harness.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "passwords-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

function fileWith(content: string | Uint8Array): string {
  const file = path.join(folder, "password");
  fs.writeFileSync(file, content);
  return file;
}

const FORMS = [
  ["UTF-8", Buffer.from("Grüße\n")],
  ["a byte order mark and CRLF", Buffer.from("\ufeffGrüße\r\n")],
  ["UTF-16LE", Buffer.from("\ufeffGrüße\r\n", "utf16le")],
  ["UTF-16BE", Buffer.from("\ufeffGrüße\r\n", "utf16le").swap16()],
] as const;

test.each(FORMS)("a password in %s is read from a file and from standard input", async (_, bytes) => {
  expect(await passwordFromFile(fileWith(bytes))).toBe("Grüße");
  const answers = { UserAdd: () => ({ header: header(1) }) };
  const { calls } = await etcdctl(["user", "add", "a", "--interactive=false"], { answers, stdin: bytes });
  expect(calls[0]?.request["password"]).toBe("Grüße");
});

test("an empty --password-file counts as not given", async () => {
  const answers = { Put: () => ({ header: header(1) }) };
  expect(await etcdctl(["--password-file=", "put", "a", "1"], { answers })).toMatchObject({ exit: 0, err: "" });
});

test("passwordFromFile() skips empty lines, and keeps spaces", async () => {
  expect(await passwordFromFile(fileWith("\n a b \rsecond"))).toBe(" a b ");
});

test("passwordFromFile() names file, line and cause, but no byte of the password", async () => {
  const file = fileWith(Buffer.from("Grüße\n", "latin1"));
  await expect(passwordFromFile(file)).rejects.toThrow(`${file}: line 1: byte 3 is not UTF-8`);
  await expect(passwordFromFile(fileWith("x".repeat(2 ** 21)))).rejects.toThrow("larger than the limit");
});

test("credentialsFromFlags() warns of spaces around a password, and refuses an empty file", async () => {
  const warnings: unknown[] = [];
  const io = { err: { write: (text: string) => warnings.push(text) } } as unknown as Io;
  const login = (content: string) => {
    const values: Record<string, string> = { user: "a", "password-file": fileWith(content) };
    return credentialsFromFlags({ string: (name: string) => values[name] ?? "" } as Flags, io);
  };
  expect(await login("secret \n")).toEqual({ username: "a", password: "secret " });
  expect(warnings).toEqual([expect.stringContaining("count as part of the password")]);
  await expect(login("\r\n")).rejects.toThrow("the file has no password");
});
