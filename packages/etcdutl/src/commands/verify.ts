import { exitSilently, flag, openColors } from "@etcd-ts/cli";
import { verifyDataDir } from "@etcd-ts/server/storage";
import { command } from "../context.ts";
import { LOST, REPAIRABLE } from "../exit.ts";
import { printAnswer, requireFormat } from "../print.ts";
import { withProgress } from "../progress.ts";

export const verify = () =>
  command("verify")
    .summary("Checks all files of a stopped member for damage")
    .flags(
      flag.string("data-dir", "Path to the etcd data dir", { isPath: true, isRequired: true }),
      flag.string("wal-dir", "Path to the WAL directory (use --data-dir if none given)", { isPath: true }),
    )
    .description(
      "Reads the log, the snapshots, and the pages, rows, checksums and index of the database, and compares them. Reports\n" +
        "each damaged record with its consequence. Changes nothing.",
    )
    .extra()
    .run(async (context) => {
      requireFormat(context);
      const { flags, io } = context;
      const found = await withProgress(io, (onProgress) =>
        verifyDataDir({ dataDir: flags.string("data-dir"), walDir: flags.string("wal-dir"), onProgress }),
      );
      const { verdict, findings, omitted, untold: _, hash, memberId, clusterId, ...rest } = found;
      const colors = await openColors("auto", io.out.isTerminal, io.env);
      const tone = verdict === "clean" ? "good" : "bad";
      const hashText = hash === undefined ? "" : hash.toString(16);
      const lines = findings.map(
        ({ severity, path, problem, consequence }) => `${severity}: ${path}: ${problem}\n  ${consequence}`,
      );
      for (const [path, count] of omitted) lines.push(`${count} more findings in ${path}`);
      const facts = `${rest.database} (${rest.backend}): ${rest.rows} rows, revision ${rest.revision}, index ${rest.consistentIndex}, hash ${hashText || "unreadable"}`;
      printAnswer(context, {
        simple: [...lines, facts, colors[tone](verdict)].join("\n"),
        json: {
          verdict,
          findings,
          untold: Object.fromEntries(omitted),
          ...rest,
          hash: hash ?? null,
          memberId: memberId?.toString(16) ?? null,
          clusterId: clusterId?.toString(16) ?? null,
        },
        fields: [
          ...findings.flatMap(({ severity, path, problem, consequence }): [string, string][] => [
            ["Severity", severity],
            ["Path", path],
            ["Problem", problem],
            ["Consequence", consequence],
          ]),
          ["Database", rest.database],
          ["Rows", rest.rows],
          ["Revision", rest.revision],
          ["Index", rest.consistentIndex],
          ["Hash", hash ?? ""],
          ["Verdict", verdict],
        ],
        table: {
          header: ["VERDICT", "FINDINGS", "ROWS", "REVISION", "INDEX", "HASH"],
          toneOf: (column) => (column === "VERDICT" ? tone : undefined),
          row: [verdict, ...[findings.length, rest.rows, rest.revision, rest.consistentIndex].map(String), hashText],
        },
        colors,
        note: "The hash covers all data of this member and differs between members. To compare members, use `etcdutl hashkv` on the database.",
      });
      if (verdict !== "clean") throw exitSilently(verdict === "repairable" ? REPAIRABLE : LOST, verdict);
    });
