// The temporary file in which a value is edited, and the editor.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { badArgs, ERROR, ExitError, fromBytes, type Io, inputLimits } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { readSmallFile } from "@etcd-ts/client/text";
import { isJsonText } from "./layout.ts";

const NAME_CHARS_MAX = 60;

/** Returns the editor as a command of the shell, which may have arguments. @throws ExitError 128 */
export function editorOf({ env, input }: Io): string {
  const editor = env["VISUAL"]?.trim() || env["EDITOR"]?.trim();
  if (editor) return editor;
  if (!input.isTerminal) throw badArgs("edit needs a terminal, or an editor in $EDITOR");
  return process.platform === "win32" ? "notepad" : "vi";
}

export const isJson = (value: Uint8Array): boolean => isJsonText(fromBytes(value));

/** @throws ExitError */
export function readDraft(file: string): Uint8Array {
  try {
    return readSmallFile(file, inputLimits.INPUT_BYTES_MAX);
  } catch (error) {
    throw new ExitError(ERROR, `cannot read ${file}: ${errnoText(error)}`);
  }
}

/** A text to edit, and the value from which it was made. */
export interface DraftText {
  readonly text: Uint8Array;
  /** Undefined for a file that no edit has left. */
  readonly base: Uint8Array | undefined;
  /** The lease that the key had; 0 for none. */
  readonly lease: bigint;
}

const baseFileOf = (file: string): string => `${file}.base`;
const leaseFileOf = (file: string): string => `${file}.lease`;

function readLease(file: string): bigint {
  const text = fs.existsSync(file) ? fromBytes(readDraft(file)).trim() : "0";
  if (!/^-?\d{1,19}$/.test(text)) throw new ExitError(ERROR, `${file} does not hold the ID of a lease`);
  return BigInt(text);
}

/** @throws ExitError */
export const readKeptDraft = (file: string): DraftText => ({
  text: readDraft(file),
  base: fs.existsSync(baseFileOf(file)) ? readDraft(baseFileOf(file)) : undefined,
  lease: readLease(leaseFileOf(file)),
});

/** A file in a folder that only the user can open, so that the editor's swap files are private too. */
export class Draft {
  readonly file: string;

  /** Names the file after the key, so that the editor knows its syntax. @throws ExitError */
  constructor(key: string, { text, base, lease }: DraftText) {
    const name = key
      .replace(/.*\//s, "")
      .replace(/[^\w.-]/g, "_")
      .slice(-NAME_CHARS_MAX)
      .replace(/^\.*$/, "value");
    const ending = isJson(text) && !name.endsWith(".json") ? ".json" : "";
    let folder: string | undefined;
    try {
      folder = fs.mkdtempSync(path.resolve(os.tmpdir(), "etcdctl-edit-"));
      this.file = path.join(folder, name + ending);
      fs.writeFileSync(this.file, text, { mode: 0o600 });
      if (base) fs.writeFileSync(baseFileOf(this.file), base, { mode: 0o600 });
      if (lease !== 0n) fs.writeFileSync(leaseFileOf(this.file), `${lease}\n`, { mode: 0o600 });
    } catch (error) {
      if (folder) fs.rmSync(folder, { recursive: true, force: true });
      throw new ExitError(ERROR, `cannot write a temporary file in ${os.tmpdir()}: ${errnoText(error)}`);
    }
  }

  /** Runs the editor to its end. Returns what went wrong, if anything. */
  async edit(io: Io, editor: string): Promise<string | undefined> {
    const words =
      process.platform === "win32"
        ? [...(editor.match(/"[^"]*"|\S+/g) ?? []).map((word) => word.replaceAll('"', "")), this.file]
        : ["/bin/sh", "-c", `${editor} "$@"`, "sh", this.file];
    // On Windows, `code` and the like are batch files, which only cmd starts.
    if (process.platform === "win32" && !/\.exe$/i.test(words[0] ?? "")) words.unshift("cmd", "/c");
    const end = await io.run({ words, env: {}, hasInput: true });
    if (end.kind === "notStarted") return `the editor did not start: ${end.reason}`;
    if (end.kind === "killed") return `the editor (${editor}) was ended by ${end.signal}`;
    return end.code === 0 ? undefined : `the editor (${editor}) ended with exit code ${end.code}`;
  }

  remove(): void {
    fs.rmSync(path.dirname(this.file), { recursive: true, force: true });
  }
}

/**
 * Removes what editors add on their own, unless the old value has it too: a byte order mark, CRLF, and a last newline.
 * A new text of several lines keeps its last newline.
 */
export function withoutAdditions(saved: Uint8Array, before: Uint8Array): Uint8Array {
  const old = Buffer.from(before).toString("latin1");
  let text = Buffer.from(saved).toString("latin1");
  const mark = "\xef\xbb\xbf";
  if (text.startsWith(mark) && !old.startsWith(mark)) text = text.slice(mark.length);
  if (!old.includes("\r\n")) text = text.replaceAll("\r\n", "\n");
  const cut = text.replace(/\r?\n$/, "");
  if (old === "" ? !cut.includes("\n") : !old.endsWith("\n")) text = cut;
  return Buffer.from(text, "latin1");
}
