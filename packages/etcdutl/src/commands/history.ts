import { badArgs, encryptionFlag, flag, readerFlags } from "@etcd-ts/cli";
import { command } from "../context.ts";
import { requireFormat } from "../print.ts";

const FORMATS = new Set(["json", "simple"]);

export const history = () =>
  command("history", "<repository> <key>")
    .summary("Prints the changes of keys that a backup repository has recorded")
    .description(
      "Prints time, revision and kind of each change, oldest first; with -w json, one object per line with the whole value.\n" +
        "Objects of Kubernetes, JSON and text are followed by what has changed in them.\n" +
        "The state before a change is that of the revision before it.",
    )
    .examples(
      "etcdutl history /backup/etcd /config/app",
      "etcdutl history /backup/etcd --prefix /registry/namespaces/ --deletions --since '2h ago'",
      "etcdutl history /backup/etcd /config/app --audit m1/audit*.log* m2/audit*.log*",
    )
    .completes("file")
    .extra()
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.bool("deletions", "print only deletions"),
      flag.bool("oneline", "print one line for each change, without the changed fields"),
      flag.string("since", "omit changes before this time: '2026-01-05 14:03' or '10m ago'"),
      flag.string("until", "omit changes after this time"),
      flag.strings(
        "audit",
        "show who made each change, from the members' audit logs: files, also compressed, or folders",
        { isPath: true, needsValue: true },
      ),
      encryptionFlag(),
      ...readerFlags(),
    )
    .run(async (context, args) => {
      const audit = context.flags.changed("audit") ? await import("@etcd-ts/sources/audit-history") : undefined;
      const given = audit?.splitAuditFiles(context.flags.list("audit"), args, 2);
      const [location, key, ...surplus] = given?.args ?? args;
      if (location === undefined || key === undefined || surplus.length > 0) {
        throw badArgs("history requires a backup repository and a key");
      }
      requireFormat(context, FORMATS);
      await (await import("../repository/history.ts")).printHistory(context, location, key, given?.files);
    });
