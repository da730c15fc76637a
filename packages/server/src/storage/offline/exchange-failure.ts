/** Says what is on the disk after a restore in place has failed to exchange the members. */
import fs from "node:fs";
import path from "node:path";
import { errnoCode } from "../../lib/go-errors.ts";
import { OfflineError, offlineErrorText } from "../convert/errors.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import type { MemberSwap } from "./member-swap.ts";

/** These stay until somebody removes their cause. */
const LASTING = ["EXDEV", "EROFS", "EPERM", "EACCES", "EBUSY", "ENOSPC", "EDQUOT"];

/** overlayfs cannot rename a directory of a lower layer. Nothing was changed. */
export class UnmovableError extends OfflineError {
  readonly dir: string;
  /** An unused name beside it. */
  readonly spare: string;

  constructor(message: string, { dir, spare }: Pick<UnmovableError, "dir" | "spare">, cause: unknown) {
    super(message, { cause });
    this.dir = dir;
    this.spare = spare;
  }
}

/** @param hadMember whether the directory had an old member */
export function exchangeFailure(cause: unknown, swap: MemberSwap, hadMember: boolean): OfflineError {
  const { paths, kept, interrupted } = swap;
  const problem = offlineErrorText(cause);
  const code = errnoCode(cause) ?? "";
  const oldPlace = interrupted ?? (fs.existsSync(path.join(kept, "snap")) ? kept : paths.memberDir);
  const oldData = hadMember ? ` The old data is in ${oldPlace}.` : "";

  const hasArrived = !fs.existsSync(dataDirPaths(swap.staged.dataDir).snapDir) && fs.existsSync(paths.snapDir);
  if (hasArrived) {
    const state = `The restored data is in ${paths.memberDir}, but may not survive a power cut.${oldData}`;
    return new OfflineError(`${problem}. ${state} Check the disk before you start etcd`, { cause });
  }

  const isUnchanged = interrupted === undefined && !fs.existsSync(kept) && fs.existsSync(paths.snapDir);
  if (isUnchanged) {
    const text = `${problem}. Nothing was changed: ${paths.memberDir} still has the old data`;
    if (code !== "EXDEV") return new OfflineError(text, { cause });
    return new UnmovableError(text, { dir: paths.memberDir, spare: kept }, cause);
  }

  const step = LASTING.includes(code) ? "remove the cause of this error, and then run" : "run";
  return new OfflineError(`${problem}.${oldData} Do not start etcd: ${step} this command again`, { cause });
}
