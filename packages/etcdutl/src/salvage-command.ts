// The command line of `salvage`, for the commands that advise it.
import { shellCommand } from "@etcd-ts/cli";
import { asOperand } from "./print.ts";

export const SALVAGED_FILE = "salvaged.db";

export interface SalvagePaths {
  readonly source: string;
  readonly walDir?: string | undefined;
  readonly s3Endpoint?: string | undefined;
  readonly database?: string | undefined;
  /** Without it, the command is a dry run. */
  readonly output?: string | undefined;
}

export const salvageCommand = ({ source, walDir, s3Endpoint, database, output }: SalvagePaths): string =>
  shellCommand([
    ...["etcdutl", "salvage", source === "-" ? source : asOperand(source)],
    ...(walDir ? ["--wal-dir", walDir] : []),
    ...(s3Endpoint ? ["--s3-endpoint", s3Endpoint] : []),
    ...(database ? ["--database", database] : []),
    ...(output === undefined ? ["--dry-run"] : ["--output", output]),
  ]);
