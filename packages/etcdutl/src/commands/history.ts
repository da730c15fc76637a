import { badArgs, flag, isRepository, momentFlags, revisionFlag, walDirFlag } from "@etcd-ts/cli";
import { historyFilter, historyFlags, memberSelectionOf } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { isJson, requireFormat } from "../print.ts";

const FORMATS = new Set(["json", "simple"]);

export const history = () =>
  command("history", "<source> <key>")
    .group("Snapshots and backups", 4)
    .summary("Print the changes of keys in a snapshot, a backup or a stopped member")
    .description(
      "Prints time, revision and kind of each change, oldest first; with -w json, one object per line with the whole value.\n" +
        "Kubernetes objects, JSON and text are followed by what has changed in them.\n" +
        "Only a backup repository has times. A snapshot has the changes since its last compaction.\n" +
        "The state before a change is that of the revision before it.",
    )
    .examples(
      "etcdutl history /backup/etcd /config/app",
      "etcdutl history backup.db --prefix /config/ --deletions",
      "etcdutl history /backup/etcd --prefix /registry/namespaces/ --deletions --since 2h",
      "etcdutl history /backup/etcd /config/app --audit m1/audit*.log* m2/audit*.log*",
    )
    .completes("file")
    .extra()
    .flags(
      ...historyFlags({ limit: 0, isWhole: true }),
      flag.bool("oneline", "print one line for each change, without the changed fields"),
      revisionFlag("omit changes after this revision"),
      walDirFlag(),
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const audit = flags.changed("audit") ? await import("@etcd-ts/sources/audit-history") : undefined;
      const given = audit?.splitAuditFiles(flags.list("audit"), args, 2) ?? { args, files: [] };
      const [location, key, ...surplus] = given.args;
      if (location === undefined || key === undefined || surplus.length > 0) {
        throw badArgs("history requires a source and a key");
      }
      requireFormat(context, FORMATS);
      const selection = memberSelectionOf(flags, location);
      const { parseTime } = await import("@etcd-ts/backup");
      const timeOf = isRepository(location)
        ? (text: string, name: string) => parseTime(text, Date.now(), name)
        : undefined;
      const filter = historyFilter(flags, key, timeOf);
      await (await import("../print-history.ts")).printHistory(context, selection, {
        filter,
        format: isJson(context) ? "json" : flags.bool("oneline") ? "oneline" : "fields",
        authors: await audit?.readAuthors(given.files, filter, io.err),
        encryptionConfig: flags.string("encryption-config"),
      });
    });
