import { alignColumns, ERROR, ExitError, encryptionFlag, flag, onlyArgument, toBytes } from "@etcd-ts/cli";
import type { EncryptionAnswer } from "@etcd-ts/cli/operations";
import { eachKey, prefixSpan } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { isJson, printJson } from "../print.ts";
import { withSource } from "../sources/open.ts";

export const checkEncryption = () =>
  command("encryption", "<snapshot>")
    .extra()
    .summary("Check that an API server can read the Secrets of a snapshot")
    .descriptionLines(
      "Counts the Secrets and the other encrypted objects by their key, which is `identity` for plain ones.",
      "Exits with 1 if the configuration cannot read all of them. The JSON lists those.",
    )
    .examples("etcdutl check encryption backup.db --encryption-config /etc/kubernetes/enc/enc.yaml")
    .completes("file")
    .flags(encryptionFlag(), flag.string("etcd-prefix", "the API server's flag of this name", { default: "/registry" }))
    .run(async (context, args) => {
      const { flags, io } = context;
      const location = onlyArgument(args, "check encryption requires one snapshot");
      const prefix = flags.string("etcd-prefix").replace(/^\/*/, "/").replace(/\/+$/, "");
      const { auditEncryption, readEncryptionConfig } = await import("@etcd-ts/kubernetes");
      const encryption = await readEncryptionConfig(flags.string("encryption-config"));

      const scope = prefixSpan(toBytes(`${prefix}/`));
      const groups = await withSource(context, { location }, { scope, use: "state" }, (source) =>
        auditEncryption(encryption, eachKey(source, scope, { revision: 0, keysOnly: false }), prefix),
      );

      const rows = groups.map(({ key, state, secrets, otherObjects }) => [`${secrets}`, `${otherObjects}`, state, key]);
      if (isJson(context)) printJson(context, { groups } satisfies EncryptionAnswer);
      else io.out.write(alignColumns([["SECRETS", "OTHER OBJECTS", "STATE", "KEY"], ...rows]));
      if (groups.some(({ unreadable }) => unreadable.length > 0))
        throw new ExitError(ERROR, "an API server with this encryption configuration cannot read all objects");
    });
