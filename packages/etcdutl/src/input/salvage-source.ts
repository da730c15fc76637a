// Salvages a source of any form: a directory, a file, an archive, a stream or an object in S3.
import path from "node:path";
import { cannotWriteTemporary } from "@etcd-ts/cli";
import type { Salvaged } from "@etcd-ts/server/salvage";
import type { Tool } from "../context.ts";
import { runJob } from "../run-job.ts";
import { isPlainSource, sourceName, withRemainsOfPacked } from "../snapshot-input.ts";

interface Request {
  readonly source: string;
  readonly walDir: string | undefined;
  readonly database?: string | undefined;
  readonly output: string | undefined;
  readonly s3Endpoint: string | undefined;
}

export async function salvageSource(context: Tool, request: Request): Promise<Salvaged> {
  const { salvage } = await import("@etcd-ts/server/salvage");
  const run = (paths: Partial<Request>) =>
    runJob(context, (job) => salvage({ ...job, ...request, ...paths })).catch((error: NodeJS.ErrnoException) => {
      throw error.syscall === "mkdtemp" ? cannotWriteTemporary(error, path.dirname(error.path ?? "")) : error;
    });
  const { source } = request;
  if (isPlainSource(source)) return run({});
  return withRemainsOfPacked(context, request, async ({ file, memberDir, problem }) => {
    const found = await run({ source: file, walDir: request.walDir ?? (memberDir && path.join(memberDir, "wal")) });
    const name = sourceName(source);
    const renamed = (line: string): string => line.replace(file, () => name).replace(memberDir ?? file, () => name);
    return {
      ...found,
      isComplete: found.isComplete && problem === undefined,
      isOnlyUncommitted: found.isOnlyUncommitted && problem === undefined,
      isLossKnown: found.isLossKnown && problem === undefined,
      unusedFiles: found.unusedFiles.map(renamed),
      damage: found.damage.map(renamed),
      doubts: [...(problem === undefined ? [] : [`${name} ${problem}`]), ...found.doubts.map(renamed)],
      database:
        found.database && found.database.path !== request.database ? { ...found.database, path: name } : found.database,
    };
  });
}
