// Rewrites the file of saved contexts.
import fs from "node:fs";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError, type Io, SettingError, terminalText } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { lastCopyOf, publish } from "@etcd-ts/formats/publish";
import { type Contexts, contextsPath, FORMAT_VERSION, readContexts } from "./file.ts";

const LOCK_ATTEMPTS = 100;
const LOCK_PAUSE_MS = 20;

/**
 * Replaces the file in one step. The new file is created before the old one is read, so it is the lock too.
 * @throws ExitError; the file is then unchanged
 */
export async function changeContexts(env: Io["env"], change: (before: Contexts) => Contexts): Promise<void> {
  const given = contextsPath(env);
  if (given === undefined)
    throw new SettingError(
      "cannot find a folder for the contexts file: set the environment variable HOME or XDG_CONFIG_HOME",
    );
  // Names a dangling link, on which mkdir would fail without a reason.
  readContexts(given);
  try {
    fs.mkdirSync(path.dirname(given), { recursive: true, mode: 0o700 });
    // A link into a repository of dotfiles stays a link.
    const file = fs.existsSync(given) ? fs.realpathSync(given) : given;
    const next = `${file}.lock`;
    const fd = await createAlone(next);
    try {
      const { current, byName } = change(readContexts(file));
      const content = { version: FORMAT_VERSION, current, contexts: Object.fromEntries(byName) };
      fs.writeFileSync(fd, `${JSON.stringify(content, undefined, 2)}\n`);
      // Under sudo, HOME may still be that of the user.
      const { uid, gid } = fs.statSync(fs.existsSync(file) ? file : path.dirname(file));
      if (process.getuid?.() === 0) fs.fchownSync(fd, uid, gid);
      fs.fsyncSync(fd);
      await publish(next, file);
    } catch (error) {
      if (!lastCopyOf(error)) fs.rmSync(next, { force: true });
      throw error;
    } finally {
      fs.closeSync(fd);
    }
  } catch (error) {
    throw error instanceof ExitError ? error : new ExitError(ERROR, terminalText(`${given}: ${errnoText(error)}`));
  }
}

async function createAlone(file: string): Promise<number> {
  for (let attempt = 0; attempt < LOCK_ATTEMPTS; attempt++) {
    try {
      return fs.openSync(file, "wx", 0o600);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
      await delay(LOCK_PAUSE_MS);
    }
  }
  throw new ExitError(ERROR, terminalText(`another etcdctl is changing the contexts; if none runs, remove ${file}`));
}
