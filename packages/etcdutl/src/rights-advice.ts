// Says as which user to run a command that has failed for lack of rights.
import fs from "node:fs";
import path from "node:path";
import { chownCommand } from "./chown-advice.ts";

function deniedPath(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const { code, path: file } = error as NodeJS.ErrnoException;
  return (code === "EACCES" || code === "EPERM") && file !== undefined ? file : deniedPath(error.cause);
}

/** Returns the file, or else the nearest folder above it that this user can see. */
function nearestVisible(file: string): { readonly file: string; readonly stat: fs.Stats } | undefined {
  try {
    return { file, stat: fs.statSync(file) };
  } catch {
    return path.dirname(file) === file ? undefined : nearestVisible(path.dirname(file));
  }
}

/** Returns undefined for any other error, and if the file is the user's own. */
export function rightsAdvice(error: unknown): string | undefined {
  const denied = deniedPath(error);
  const found = denied === undefined ? undefined : nearestVisible(path.resolve(denied));
  const own = process.geteuid?.();
  if (!found || own === undefined || found.stat.uid === own) return undefined;
  const { uid, gid } = found.stat;
  const folder = fs.statSync(path.dirname(found.file));
  if (uid === 0 && folder.uid === own && /\/member(?:\/|$)/.test(found.file)) {
    const chown = chownCommand({ owner: folder, dirs: [found.file] });
    return `${found.file} belongs to root. If etcd runs as this user, it cannot open that either. Then run as root: ${chown}`;
  }
  return (
    `${found.file} belongs to user ${uid} and group ${gid}, but this command runs as user ${own}. ` +
    `If that is etcd's user, run it as that user: with sudo -u '#${uid}', docker run --user ${uid}:${gid}, or runAsUser: ${uid} in a pod. ` +
    "Otherwise, use a file that this user can reach."
  );
}
