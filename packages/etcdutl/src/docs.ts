// Generates docs/reference/etcdutl.md from the commands; a test checks that the file is up to date.
import { commandReference } from "@etcd-ts/cli";
import { etcdutl } from "./program.ts";

const INTRODUCTION = `# etcdutl

Works on the files of a stopped member, with the commands, flags, output and exit codes of etcdutl 3.5. Commands and flags
marked with a star are additions. It reads and writes the LMDB data directories of etcd-ts and the bbolt files of etcd
3.4 to 3.7. If something has failed, see
[disaster recovery](../operating/recovery.md).

| exit code | when |
| --- | --- |
| 0 | success; \`verify\`: clean; \`salvage\`: the files show no loss |
| 1 | an error, or an unknown or missing flag; nothing was changed, unless the message says otherwise |
| 2 | \`defrag\`: there is no database |
| 4 | unknown output format |
| 10 | \`verify\`: damaged, but can be repaired without loss |
| 20 | \`verify\`: data of this member is lost, or the snapshot is damaged; \`inspect\`: no directory is usable, though each holds a member; \`salvage\`: the snapshot was written, but something is in doubt |
| 128 | wrong arguments, or a flag with an unusable value |
| 129, 130, 143 | interrupted by SIGHUP, SIGINT or SIGTERM; partial output was removed |

- If a command was interrupted, run it again: a file gets its final name only when it is complete.
- A command refuses a data directory or database that a running server uses. Where it cannot tell, it refuses too.
- A pipe gets etcd's log lines only if etcd's own tool would accept the command line. Otherwise it gets the same sentences as a terminal.
- Databases may be larger than memory. On a terminal, commands that take longer than a second show their progress.
- With \`-w json\`, a command prints one object; \`export\` and \`history\` print one for each key or change. \`version\`,
  \`check v2store\`, \`help\` and \`completion\` print text. \`get\` also has \`-w yaml\`.
  \`ls\`, \`snapshot restore\`, \`snapshot save\`, \`defrag\`, \`migrate\` and \`backup\` also have \`-w jsonl\` and \`-w yaml\`.
- \`--backend\`, or the environment variable ETCDUTL_BACKEND, selects the format of the database to write. Every etcd starts on \`bbolt\`,
  the default. \`lmdb\` is for etcd-ts only, which then needs no conversion at its first start.
- After a command that root ran, the files belong to the owner of the data directory: see
  [directories and owners](formats.md#directories-and-owners).

## Input

A \`<source>\` is a snapshot, the data directory of a stopped member, or a backup repository: see [sources](../operating/keys.md#read-a-snapshot-or-a-backup).

\`snapshot restore\`, \`snapshot status\`, \`verify\`, \`hashkv\`, \`ls\`, \`get\`, \`history\`, \`export\`, \`diff\` and \`space\` recognise a file by its content,
whatever its name. \`-\` is standard input. They also take an object at \`s3://BUCKET/KEY\`, and the data directory of a stopped member.

| content | notes |
| --- | --- |
| bbolt | a snapshot, or etcd's \`db\` |
| LMDB | the \`db.lmdb\` of etcd-ts |
| gzip, zstd, zip (k3s, RKE), tar, tar.gz, tar.zst | must hold one database; other files are skipped. Of a member's \`db\` and \`db.lmdb\`, the newer one is read |
| xz, bzip2, lz4 | refused, with the command that decompresses it |
| an empty file, line ends converted to CRLF, an HTML page, base64 | refused, and named as such |

Input that is packed, piped or in S3 is written to a temporary file, within [limits](limits.md#files-of-etcdutl): in TMPDIR or, for
\`snapshot restore\`, on the disk of the data directory. On Linux, this file has no name and disappears with the process.
The reading commands keep the names of the selected keys in memory, and 32 bytes for each of their revisions. Those that need no values keep 64 bytes, so that they read each row only once.

A [damaged source](../operating/keys.md#if-the-snapshot-is-damaged) is an error, although the commands that only read still print what is left of it. The older
of a member's \`db\` and \`db.lmdb\` is refused. So is a database that lacks committed writes of the WAL in \`member/wal\`,
in a directory or an archive: start and stop the member, or get a snapshot with those writes from \`salvage\`.
Only \`snapshot restore\` and \`snapshot status\` apply those writes themselves, for [a directory](../operating/restore-cluster.md#from-a-copy-of-a-data-directory).
A database without a sha256 is checked for the signs of a [torn copy](../operating/restore-cluster.md#from-a-copy-of-the-database-file).
`;

export const docsText = (): string => `${INTRODUCTION}\n${commandReference(etcdutl())}`;
