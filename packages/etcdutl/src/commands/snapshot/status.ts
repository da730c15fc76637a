import { onlyArgument } from "@etcd-ts/cli";
import { snapshotStatus as readStatus } from "@etcd-ts/server/storage";
import { command } from "../../context.ts";
import { printAnswer, requireFormat } from "../../print.ts";
import { withProgress } from "../../progress.ts";
import { withSnapshot } from "../../snapshot-input.ts";

export const snapshotStatus = () =>
  command("status", "<filename>")
    .summary("Gets backend snapshot status of a given file")
    .description(
      "Reads a snapshot or a database of either format, and checks its structure first. The snapshot may be compressed with\n" +
        "gzip, or come from standard input (-); in both cases its sha256 is also checked.",
    )
    .completes("file")
    .run(async (context, args) => {
      const file = onlyArgument(args, "snapshot status requires exactly one argument");
      requireFormat(context);
      const { hash, revision, totalKey, totalSize, totalSizeText } = await withSnapshot(context, file, (readable) =>
        withProgress(context.io, (onProgress) => readStatus(readable, { onProgress })),
      );
      const row = [hash.toString(16), String(revision), String(totalKey), totalSizeText];
      printAnswer(context, {
        simple: row.join(", "),
        json: { hash, revision, totalKey, totalSize },
        fields: [
          ["Hash", hash],
          ["Revision", revision],
          ["Keys", totalKey],
          ["Size", totalSize],
        ],
        table: { header: ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE"], row },
        note: "The first number is the hash of all data in the file: it matches only copies of this file. To compare with a member, use `etcdutl hashkv`.",
      });
    });
