import fs from "node:fs";
import { ERROR, ExitError, onlyArgument, terminalText } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { changeFlags } from "../../changes/flags.ts";
import { command } from "../../context.ts";
import { withConsequence } from "../../errors.ts";
import { INVALID_INPUT } from "../../exit.ts";

const ENDED_LEASES =
  "keys are missing, because this cluster does not have their leases: run the command with --ended-leases=grant " +
  "to create those leases, with =detach to write the keys without a lease, or with =skip to leave them out";

export const importKeys = () =>
  command("import", "[options] <file>")
    .prints("report")
    .group("Backup and recovery", 6)
    .longJob()
    .summary("Import keys from the output of export")
    .descriptionLines(
      "Reads the output of export, get -w json or get -w jsonl from a file, or from",
      "standard input if FILE is -. Checks all of it before the first write.",
      "Deletes nothing, and does not overwrite keys that others change meanwhile.",
      "After an interruption, run the same command again. Exits with 1 if it skips",
      "keys whose leases the cluster does not have, unless --ended-leases is set.",
    )
    .examples(
      "etcdctl import all.jsonl --dry-run",
      "etcdctl import all.jsonl --keep-existing --ended-leases=grant",
      "gunzip < config.jsonl.gz | etcdctl import - --rate=1000",
    )
    .flags(...changeFlags("detach", "grant"))
    .completes("file")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const file = onlyArgument(args, "import takes one file, or - for standard input");
      const name = file === "-" ? "standard input" : terminalText(file);
      const { changeOptions, connectForChanges, makeChanges } = await import("../../changes/index.ts");
      const endedLeasesError = flags.changed("ended-leases") ? undefined : ENDED_LEASES;
      const changes = { ...changeOptions(context, { mayAsk: file !== "-" }), endedLeasesError };
      // Connect first: a password may precede the keys on standard input.
      await using connected = await connectForChanges(context, changes);
      const { KeyFile } = await import("./key-file.ts");
      using keys = new KeyFile();
      const warn = (line: string): void => io.err.write(`Warning: ${name}: ${line}\n`);
      try {
        await keys.read(file === "-" ? io.input.pieces() : fs.createReadStream(file), warn);
      } catch (error) {
        throw withConsequence(readError(name, error), "nothing was changed");
      }
      const wanted = { id: keys.id, readableKey: keys.readableKey, groups: () => keys.groups() };
      if (keys.count > 0) return await makeChanges(context, connected, async () => wanted, changes);
      warn("it has no keys");
      if (!changes.isDryRun) connected.printer.print("changed", { put: 0, deleted: 0, conflicts: 0 });
    });

function readError(name: string, error: unknown): unknown {
  if (!(error instanceof Error) || error instanceof ExitError) return error;
  if (error.name === "TextError") return new ExitError(INVALID_INPUT, `${name}: ${error.message}`);
  return new ExitError(ERROR, `${name}: ${errnoText(error)}`, { cause: error });
}
