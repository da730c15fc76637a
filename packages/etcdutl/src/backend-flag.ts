// Selects the database format that a command writes.
import { badArgs } from "@etcd-ts/cli";
import type { BackendKind } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";

/** Returns `--backend`, else ETCDUTL_BACKEND, else bbolt. @throws ExitError 128 */
export const chosenBackend = ({ flags, io }: CommandContext): BackendKind =>
  parseBackend(flags.string("backend") || io.env["ETCDUTL_BACKEND"] || "bbolt");

/** @throws ExitError 128 */
export function parseBackend(kind: string, advice?: string): BackendKind {
  if (kind === "lmdb" || kind === "bbolt") return kind;
  throw badArgs(`unknown backend "${kind}": use lmdb or bbolt`, advice);
}
