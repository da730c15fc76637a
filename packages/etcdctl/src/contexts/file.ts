// Reads the file of saved contexts; docs/reference/contexts.md has its format.
import fs from "node:fs";
import path from "node:path";
import { type Io, SettingError, terminalText } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { decodeText, FileTooLargeError, readSmallFile, TextError } from "@etcd-ts/client/text";
import type { KubeScope } from "../connect/pod-endpoints.ts";
import { CONTEXTS_FILE_BYTES_MAX } from "../limits.ts";

export const FORMAT_VERSION = 1;

export const PATH_FLAGS = ["cacert", "cert", "key", "password-file"] as const;
export const BOOL_FLAGS = ["insecure-transport", "insecure-skip-tls-verify"] as const;
const KUBE_FIELDS = ["kube-namespace", "kube-context", "kube-server"];
/** From the most permissive to the least. */
export const ACCESS = ["read-write", "protected", "read-only"] as const;

export type Access = (typeof ACCESS)[number];

/** Values of global flags, and what commands may do. */
export type SavedContext = {
  readonly endpoints: readonly string[];
  readonly user?: string;
  readonly access?: Access;
} & { readonly [Name in (typeof PATH_FLAGS)[number]]?: string } & {
  readonly [Name in (typeof BOOL_FLAGS)[number]]?: boolean;
} & Partial<KubeScope>;

export interface Contexts {
  readonly current: string | undefined;
  readonly byName: ReadonlyMap<string, SavedContext>;
}

/** The file is text, but not a file of contexts. */
class FormatError extends Error {}

class DanglingLinkError extends FormatError {}

/** It is unknown whether there is a file of contexts. */
export class UnreachableError extends SettingError {}

/** Returns undefined if there is no home directory. */
export function contextsPath(env: Io["env"]): string | undefined {
  const { XDG_CONFIG_HOME: given = "" } = env;
  const home = env["HOME"] || env["USERPROFILE"];
  // XDG says to ignore a relative path.
  const base = path.isAbsolute(given) ? given : home && path.join(home, ".config");
  return base ? path.join(base, "etcdctl", "contexts.json") : undefined;
}

/** A file that is missing has no contexts. @throws ExitError 128 */
export function readContexts(file: string | undefined): Contexts {
  try {
    if (file === undefined || isMissing(file)) return { current: undefined, byName: new Map() };
    return parse(decodeText(readSmallFile(file, CONTEXTS_FILE_BYTES_MAX)));
  } catch (error) {
    const isContent = error instanceof FormatError || error instanceof TextError || error instanceof FileTooLargeError;
    const refusal = new SettingError(terminalText(`${file}: ${isContent ? error.message : errnoText(error)}`));
    if (!(error instanceof DanglingLinkError) && (error as NodeJS.ErrnoException).code !== "EACCES") throw refusal;
    throw new UnreachableError(`${refusal.message}; --context= uses no context`);
  }
}

/**
 * A file behind a dangling link or behind a closed directory of this user is not missing: its guards must not vanish.
 * One in the closed directory of another user is, because HOME is often that of the user who ran `su` or `sudo`.
 */
function isMissing(file: string): boolean {
  let reason: string | undefined;
  for (let at = file; at !== path.dirname(at); at = path.dirname(at)) {
    let stat: fs.Stats;
    try {
      stat = fs.lstatSync(at);
    } catch (error) {
      reason ??= (error as NodeJS.ErrnoException).code;
      continue;
    }
    if (stat.isSymbolicLink() && !fs.existsSync(at)) {
      throw new DanglingLinkError(
        `${at === file ? "it" : at} is a link to ${fs.readlinkSync(at)}, which cannot be found`,
      );
    }
    return reason === "ENOENT" || reason === "ENOTDIR" || (reason === "EACCES" && stat.uid !== process.geteuid?.());
  }
  return true;
}

/** @throws ExitError 128 if there is no such context */
export function contextNamed({ byName }: Contexts, name: string): SavedContext {
  const found = byName.get(name);
  if (found) return found;
  const known = byName.size === 0 ? "`etcdctl context add` saves one" : `there are: ${[...byName.keys()].join(", ")}`;
  throw new SettingError(terminalText(`no context is named "${name}"; ${known}`));
}

function parse(text: string): Contexts {
  const { version, current, contexts, ...others } = objectOf(parseJson(text), "the file");
  refuseRepeatedNames(text);
  if (typeof version === "number" && version > FORMAT_VERSION) {
    throw new FormatError(`a later release wrote it, in format ${version}; this one reads format ${FORMAT_VERSION}`);
  }
  if (version !== FORMAT_VERSION) throw new FormatError(`"version" must be ${FORMAT_VERSION}`);
  for (const name of Object.keys(others)) throw new FormatError(`unknown field "${name}"`);
  if (current !== undefined && typeof current !== "string") throw new FormatError('"current" must be a name');
  const entries = Object.entries(objectOf(contexts, '"contexts"'));
  return { current, byName: new Map(entries.map(([name, fields]) => [name, checked(name, fields)])) };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    // The parser's own message may quote the file.
    const position = /at position (\d+)/.exec((error as Error).message)?.[1];
    if (position === undefined) throw new FormatError("this is not valid JSON");
    throw new TextError(lineAt(text, Number(position)), "this is not valid JSON");
  }
}

/** JSON.parse keeps only the last of two equal names, which may be the one without a guard. */
function refuseRepeatedNames(json: string): void {
  const objects: Set<string>[] = [];
  for (const { 0: token, 1: quoted, 2: colon, index } of json.matchAll(/("(?:[^"\\]|\\.)*")\s*(:)?|[{}]/g)) {
    if (token === "{") objects.push(new Set());
    else if (token === "}") objects.pop();
    else if (quoted && colon) {
      const name = JSON.parse(quoted) as string;
      if (objects.at(-1)?.has(name)) throw new TextError(lineAt(json, index), `${quoted} occurs twice`);
      objects.at(-1)?.add(name);
    }
  }
}

const lineAt = (text: string, position: number): number => text.slice(0, position).split("\n").length;

function objectOf(value: unknown, what: string): Record<string, unknown> {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Record<string, unknown>;
  throw new FormatError(`${what} must be a JSON object`);
}

/** Unknown fields are refused: a misspelt "access" would remove a protection in silence. */
function checked(name: string, value: unknown): SavedContext {
  const fields = objectOf(value, `context "${name}"`);
  for (const [field, given] of Object.entries({ endpoints: undefined, ...fields })) {
    const problem = problemOf(field, given);
    if (problem) throw new FormatError(`context "${name}": "${field}" ${problem}`);
  }
  return fields as SavedContext;
}

function problemOf(field: string, value: unknown): string | false {
  const isText = (each: unknown): each is string => typeof each === "string" && each !== "";
  const isOneOf = (names: readonly string[], name: unknown): boolean => names.some((each) => each === name);
  if (field === "endpoints") {
    return !(Array.isArray(value) && value.length > 0 && value.every(isText)) && "must be a list of addresses";
  }
  if (field === "access") return !isOneOf(ACCESS, value) && `must be one of ${ACCESS.join(", ")}`;
  if (field === "user") return !(isText(value) && !value.includes(":")) && "must be a name, without a password";
  if (isOneOf(PATH_FLAGS, field)) return !(isText(value) && path.isAbsolute(value)) && "must be an absolute path";
  if (isOneOf(KUBE_FIELDS, field)) return !isText(value) && "must be a text that is not empty";
  if (isOneOf(BOOL_FLAGS, field)) return typeof value !== "boolean" && "must be true or false";
  return "is not a field of a context";
}
