// Generates docs/etcdutl.md from the commands; a test checks that the file is up to date.
import { commandReference } from "@etcd-ts/cli";
import { etcdutl } from "./program.ts";

const INTRODUCTION = `# etcdutl

Works on the files of a stopped member, with the commands, flags, output and exit codes of etcdutl 3.5. Commands and flags
marked with a star are additions. It reads and writes the LMDB data directories of this server and the bbolt files of etcd
3.4, 3.5 and 3.6. This page is generated from the commands:
\`UPDATE_GOLDEN=1 npx vitest run --project unit packages/etcdutl/src/docs.test.ts\`. For recovery, see
[disaster-recovery.md](disaster-recovery.md).

| exit code | when |
| --- | --- |
| 0 | success; \`verify\`: clean |
| 1 | an error; nothing was changed |
| 2 | \`defrag\`: there is no database |
| 4 | unknown output format |
| 10 | \`verify\`: damaged, but can be repaired without loss |
| 20 | \`verify\`: data of this member is lost; \`inspect\`: no directory is usable |
| 128 | wrong arguments |
| 130, 143 | interrupted by SIGINT or SIGTERM; partial output was removed |

- If a command was interrupted, run it again: a file gets its final name only when it is complete.
- A command refuses a data directory that a running server uses. It detects a running original etcd only on Linux.
- Databases may be larger than memory. On a terminal, commands that take longer than a second show their progress.
- With \`-w json\`, every command except \`version\`, \`check v2store\`, \`help\` and \`completion\` prints one object.
- \`--backend\`, or the variable ETCDUTL_BACKEND, selects the format of the database to write: \`lmdb\` (default) or \`bbolt\`.
`;

export const docsText = (): string => `${INTRODUCTION}\n${commandReference(etcdutl())}`;
