// A damaged file as a source, for commands that only print keys: they get what `salvage` can read, and then fail.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { Needs, Selection, Source } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { runJob } from "../run-job.ts";
import { salvageCommand } from "../salvage-command.ts";
import { isPlainSource } from "../snapshot-input.ts";
import { withFileSource } from "./file.ts";

/** Like {@link withFileSource}, but gets past damage if the command accepts it. */
export async function withFileOrItsRemains<T>(
  tool: Tool,
  selection: Selection,
  needs: Needs,
  use: (source: Source) => Promise<T>,
): Promise<T> {
  let isOpen = false;
  try {
    return await withFileSource(tool, selection, needs, (source) => {
      isOpen = true;
      return use(source);
    });
  } catch (error) {
    if (isOpen || !needs.acceptsDamage || !isPlainSource(selection.location)) throw error;
    return withRemains(tool, { selection, needs, error }, use);
  }
}

async function withRemains(
  tool: Tool,
  { selection, needs, error }: { readonly selection: Selection; readonly needs: Needs; readonly error: unknown },
  use: (source: Source) => Promise<unknown>,
): Promise<never> {
  const { isAboutDamage, salvage } = await import("@etcd-ts/server/salvage");
  if (!isAboutDamage(error)) throw error;
  const { location, walDir } = selection;
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-salvage-"));
  const remove = (): void => fs.rmSync(folder, { recursive: true, force: true });
  const output = path.join(folder, "snapshot");
  try {
    const found = await runJob(tool, (job) =>
      salvage({ ...job, source: location, walDir, output }).catch(() => Promise.reject(error)),
    );
    tool.logger.warn("reading what is left of a damaged database", { path: location, damage: found.damage[0] });
    const report = salvageCommand({ source: location, walDir });
    const loss = found.isComplete ? "but no key is lost" : "so keys may be missing or outdated";
    const damage = `${location} is damaged, ${loss}; for details, run: ${report}`;
    await withFileSource(tool, { ...selection, location: output, walDir: undefined }, needs, (source) => {
      // The open file needs no name, and without one it cannot be left behind.
      if (process.platform !== "win32") remove();
      return use({ ...source, about: { ...source.about, name: location, damage } });
    }).catch((failure: unknown) => {
      if (!(failure instanceof ExitError) || failure.exitCode !== ERROR) throw failure;
      throw new ExitError(ERROR, `${failure.message.replaceAll(output, () => location)}; ${damage}`, {
        command: report,
      });
    });
    throw new ExitError(ERROR, damage, { command: report });
  } finally {
    remove();
  }
}
