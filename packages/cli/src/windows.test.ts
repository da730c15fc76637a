// What the shared modules do on Windows. test/e2e/wine runs the programs themselves.
import fs from "node:fs";
import tty from "node:tty";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { exportLine } from "./export-line.ts";
import { processOutput } from "./process-output.ts";
import { moveCommand, shellCommand, withVariables } from "./shell.ts";

const { platform } = process;

beforeEach(() => {
  Object.defineProperty(process, "platform", { value: "win32" });
  vi.stubEnv("MSYSTEM", "");
});

afterEach(() => {
  Object.defineProperty(process, "platform", { value: platform });
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

test.each([
  ["--data-dir=data", "--data-dir=data"],
  ["", '""'],
  [".\\data", '".\\data"'],
  ["C:\\etcd data\\", '"C:\\etcd data\\\\"'],
  ["\\\\host\\c$\\data", '"\\\\host\\c$\\data"'],
  ["--endpoints=a:1,b:1", '"--endpoints=a:1,b:1"'],
  ["free > 50% && it's", '"free > 50% && it\'s"'],
  ["it's $(a)", "'it''s $(a)'"],
  ['{"a":1}', "'{\"a\":1}'"],
  ["$a\n", '"`$a$([char]10)"'],
])("shellCommand() on Windows writes %j as %s", (word, written) => {
  expect(shellCommand([word])).toBe(written);
});

test("a printed command on Windows sets variables and moves files as cmd does", () => {
  const command = shellCommand(["etcdctl", "--cacert=C:\\ca.crt", "version"]);
  expect(withVariables({ A: "", B: "a:1,b:1" }, command)).toBe(
    'cmd /c "set A=&& set B=a:1,b:1&& etcdctl --cacert=C:\\ca.crt version"',
  );
  expect(withVariables({}, command)).toBe(command);
  expect(moveCommand({ from: "C:\\a", to: "C:\\b" })).toBe('move "C:\\a" "C:\\b"');
});

test("a printed command in Git Bash has the syntax of a POSIX shell", () => {
  vi.stubEnv("MSYSTEM", "MINGW64");
  expect(withVariables({ A: "", B: "b" }, moveCommand({ from: "C:\\a", to: "b" }))).toBe("A= B=b mv 'C:\\a' b");
});

test("exportLine() on Windows writes only ASCII", () => {
  const line = exportLine({ key: Buffer.from("ü"), value: Buffer.from("你😀"), lease: 0n }, undefined);
  expect(line).toBe('{"key":"\\u00fc","value":"\\u4f60\\ud83d\\ude00"}\n');
});

test("a console of Windows gets its text through Node's stream", () => {
  vi.spyOn(tty, "isatty").mockReturnValue(true);
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  processOutput().out.write("Grüße");
  expect(write.mock.calls.map(([bytes]) => Buffer.from(bytes).toString())).toEqual(["Grüße"]);
});

test.each(["EPIPE", "EOF"])("%s on Windows ends the program without a signal", (code) => {
  vi.spyOn(tty, "isatty").mockReturnValue(false);
  vi.spyOn(fs, "writeSync").mockImplementation(() => {
    throw Object.assign(new Error(code), { code });
  });
  const kill = vi.spyOn(process, "kill").mockReturnValue(true);
  vi.spyOn(process, "exit").mockImplementation((exitCode) => {
    throw new Error(`exit ${exitCode}`);
  });
  expect(() => processOutput().out.write("a")).toThrow("exit 141");
  expect(kill).not.toHaveBeenCalled();
});
