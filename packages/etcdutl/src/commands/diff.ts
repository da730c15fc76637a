import { hash } from "node:crypto";
import fs from "node:fs";
import {
  alignColumns,
  badArgs,
  encryptionFlag,
  ERROR,
  ExitError,
  flag,
  humanBytes,
  isRepository,
  keyText,
  momentFlags,
  notRepositoryError,
  prefixCell,
  prefixFlags,
  prefixSums,
  terminalText,
} from "@etcd-ts/cli";
import type { Selection } from "@etcd-ts/sources";
import { type CommandContext, command } from "../context.ts";
import { type DatabaseFacts, type VisitedDatabase, withRows } from "../database.ts";
import { KeyTable } from "@etcd-ts/formats/key-table";
import { isJson, printJson, requireFormat } from "../print.ts";
import { refuseMomentFlags, restorePointOf } from "../snapshot-input.ts";

/**
 * Offsets into the numbers that KeyTable stores per key. Each database has a pair: the size (0 if the key is missing)
 * and the fingerprint. The second database's pair starts at SECOND.
 */
const BYTES = 0;
const FINGERPRINT = 1;
const SECOND = 2;

/** Bytes of a value's SHA-256 that are compared; a double holds them exactly. */
const FINGERPRINT_BYTES = 6;

/** Returns what to read of both sources. --to-time and --to-revision belong to NEW, or to OLD if only that is a repository. */
async function selections(context: CommandContext, before: string, after: string): Promise<[Selection, Selection]> {
  const { flags } = context;
  const time = flags.changed("from-time") ? flags.string("from-time") : undefined;
  const revision = flags.changed("from-revision") ? flags.number("from-revision") : undefined;
  const hasOwn = (time ?? revision) !== undefined;
  if (hasOwn && !isRepository(before))
    throw notRepositoryError(
      before,
      `--from-time and --from-revision require a backup repository, but ${before} is not one`,
    );
  if (time !== undefined && revision !== undefined)
    throw badArgs("--from-time and --from-revision cannot be used together");
  if (time !== undefined) (await import("@etcd-ts/backup")).parseTime(time, Date.now(), "from-time");
  const isToUnused = !isRepository(after) && (hasOwn || !isRepository(before));
  if (isToUnused && (flags.changed("to-time") || flags.changed("to-revision"))) refuseMomentFlags(context, after);
  const select = (location: string): Selection =>
    isRepository(location) ? restorePointOf(context, location) : { location };
  return [hasOwn || isRepository(after) ? { ...select(before), time, revision } : select(before), select(after)];
}

/** Gives each data directory, or each member's database, its WAL directory. */
function withWalDirs(sources: [Selection, Selection], walDirs: readonly string[]): [Selection, Selection] {
  if (walDirs.length === 0) return sources;

  const isMember = ({ location }: Selection): boolean =>
    !isRepository(location) && (fs.existsSync(`${location}/.`) || /snap[\\/]db(?:\.lmdb)?$/.test(location));
  const members = sources.filter(isMember);
  if (members.length !== walDirs.length) {
    throw badArgs(`--wal-dir needs one value for each data directory: got ${walDirs.length} for ${members.length}`);
  }

  const withOwn = (source: Selection): Selection => ({ ...source, walDir: walDirs[members.indexOf(source)] });
  return [withOwn(sources[0]), withOwn(sources[1])];
}

export const diff = () =>
  command("diff", "<old> <new>")
    .group("Snapshots and backups", 7)
    .summary("Compare the keys of two snapshots or data directories")
    .description(
      "Compares the current keys and values, ignoring revisions, and lists the prefixes that changed most: GROWTH is\n" +
        "the difference in bytes of keys and values. With --keys, prints each key after + (added), ~ (changed) or - (removed).",
    )
    .examples("etcdutl diff monday.db tuesday.db", "etcdutl diff monday.db /var/lib/etcd --keys | grep ^-")
    .completes("file", "file")
    .extra()
    .flags(
      flag.bool("keys", "list the keys instead of prefixes"),
      ...prefixFlags(),
      encryptionFlag(),
      flag.strings("wal-dir", "separate WAL directories, one for each data directory and in the same order", {
        isPath: true,
      }),
      ...momentFlags("revision in a backup repository: of NEW, or of OLD if only that is one"),
      flag.string("from-time", "point in time of OLD, if both sources are backup repositories"),
      flag.uint("from-revision", "revision of OLD, if both sources are backup repositories"),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const [before, after, ...surplus] = args;
      if (before === undefined || after === undefined || surplus.length > 0)
        throw badArgs("diff requires two arguments");
      if (before === "-" && after === "-") throw badArgs("only one of the two snapshots can come from standard input");
      requireFormat(context);
      const sums = prefixSums(flags, 5);
      const config = flags.string("encryption-config");
      const encryption =
        config === "" ? undefined : await (await import("@etcd-ts/kubernetes")).readEncryptionConfig(config);
      const open = encryption?.opener(io.err);
      const table = new KeyTable(2 * SECOND);
      const read = (selection: Selection, offset: number): Promise<VisitedDatabase> =>
        withRows(context, selection, {
          visit({ key, value: stored, isDeletion }) {
            const value = open?.(key, stored) ?? stored;
            const at = table.at(key) + offset;
            table.numbers[at + BYTES] = isDeletion ? 0 : key.length + value.length;
            table.numbers[at + FINGERPRINT] = isDeletion ? 0 : fingerprint(value);
          },
          restart: () => table.forEach((_, at) => void table.numbers.fill(0, at + offset, at + offset + SECOND)),
        });
      const [oldSelection, newSelection] = withWalDirs(await selections(context, before, after), flags.list("wal-dir"));
      const old = await read(oldSelection, 0);
      const fresh = await read(newSelection, SECOND);
      const keys: string[] = [];
      table.forEach((key, at) => {
        const { numbers } = table;
        const oldBytes = numbers[at + BYTES]!;
        const newBytes = numbers[at + SECOND + BYTES]!;
        if (oldBytes === newBytes && numbers[at + FINGERPRINT] === numbers[at + SECOND + FINGERPRINT]) return;
        const [added, removed] = [oldBytes === 0 ? 1 : 0, newBytes === 0 ? 1 : 0];
        const growth = newBytes - oldBytes;
        // Add 1 to the weight, so that a change that leaves the size the same still counts.
        sums.add(key, Math.abs(growth) + 1, growth, added, 1 - added - removed, removed);
        if (!flags.bool("keys")) return;
        const line = `${added ? "+" : removed ? "-" : "~"} ${keyText(key)}`;
        if (isJson(context)) keys.push(line);
        else io.out.write(`${line}\n`);
      });
      const prefixes = sums.finish().map((each) => {
        const [, growth = 0, added = 0, changed = 0, removed = 0] = each.sums;
        return { cell: prefixCell(each), prefix: keyText(each.prefix), growth, added, changed, removed };
      });
      if (isJson(context)) {
        const list = prefixes.map(({ cell: _, ...numbers }) => numbers);
        const listed = flags.bool("keys") ? { keys } : {};
        printJson(context, { old: factsJson(old.facts), new: factsJson(fresh.facts), prefixes: list, ...listed });
      } else if (!flags.bool("keys")) {
        io.out.write(describe(before, old.facts) + describe(after, fresh.facts));
        const rows = prefixes.map(({ growth, added, changed, removed, cell }) => [
          `${growth < 0 ? "-" : "+"}${humanBytes(Math.abs(growth))}`,
          ...[added, changed, removed].map(String),
          cell,
        ]);
        io.out.write(`\n${alignColumns([["GROWTH", "ADDED", "CHANGED", "REMOVED", "PREFIX"], ...rows])}`);
      }
      if (old.damage && fresh.damage) throw new ExitError(ERROR, `${old.damage.message}\n${fresh.damage.message}`);
      const damage = old.damage ?? fresh.damage;
      if (damage) throw damage;
    });

const factsJson = ({ sizeBytes, inUseBytes, revision }: DatabaseFacts) => ({ sizeBytes, inUseBytes, revision });

const describe = (name: string, { sizeBytes, revision }: DatabaseFacts): string =>
  `${terminalText(name)}: ${humanBytes(sizeBytes)}, revision ${revision}\n`;

/** For a small value, a Buffer for the result would cost more than the hash. */
const fingerprint = (value: Uint8Array): number =>
  Number.parseInt(hash("sha256", value, "hex").slice(0, 2 * FINGERPRINT_BYTES), 16);
