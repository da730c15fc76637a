// Generates docs/reference/etcdctl.md from the commands; a test checks that the file is up to date.
import { commandReference } from "@etcd-ts/cli";
import { etcdctl } from "./program.ts";

const INTRODUCTION = `# etcdctl

The command line client, with the commands, flags, environment variables, output and exit codes of etcdctl 3.5. Commands and
flags marked with a star are additions.

Every global flag can be set by an environment variable: \`ETCDCTL_\` and the flag's name in capitals, with \`_\` for \`-\`
(\`ETCDCTL_ENDPOINTS\`, \`ETCDCTL_WRITE_OUT\`). [A context](../operating/contexts.md) saves those that reach a cluster. To keep a password off the command line, let etcdctl prompt for it, or use
\`--password-file\` or \`ETCDCTL_PASSWORD\`. A password file may be UTF-8, or UTF-16 with a byte order mark; its first line that is not empty counts, with any spaces.

| exit code | when |
| --- | --- |
| 0 | success |
| 1 | an error returned by the cluster; a wrong flag; an unhealthy endpoint |
| 2 | no client could be created: wrong password, no endpoints |
| 3 | malformed input (\`txn\`, \`watch -i\`, \`import\`); \`check\` with a prefix that already has keys |
| 4 | unknown output format, sort order, sort target or load |
| 5 | a watch cancelled by the server; a failed snapshot; an interrupted \`revert\` or \`import\` |
| 128 | wrong arguments, unusable certificate files |
| 141 | the reader has closed the output; a command that only reports a change goes on instead |
| the job's; 255 if it was killed | \`lock\` with a job. SIGINT and SIGTERM are passed on to the job. If the lock is lost, the job is stopped, and the exit code is 1 |

With \`--errors=json\`, an error is printed to standard error as one JSON
object with \`code\`, \`message\`, \`step\`, \`endpoint\` and \`exitCode\`. If an endpoint does not answer, \`problem\` says why.

## Terminals and pipes

If etcd's own tool would accept the command line, a pipe gets that tool's text and log lines, so existing scripts keep working.
Any other command line gives a pipe the same sentences and advice as a terminal, and no log lines. Scripts should read \`-w json\`.

On a terminal, etcdctl differs from the original:

- It uses colour, unless \`--color\`, \`NO_COLOR\` or \`TERM=dumb\` disables it.
- Help lists the commands in groups. A wrong command line is explained in one line, without the whole help.
- It asks before it deletes a range, unless \`--yes\` is set or standard input is not a terminal.
- It explains why an endpoint does not answer.
- It escapes control characters, direction marks and bytes that are not UTF-8 in keys, values and names, as in \`\\x1b\`. Values keep
  their tabs and line ends. To see the bytes as they are, pipe the output to \`cat\`. Commands with a star escape in a pipe too.
`;

export const docsText = (): string => `${INTRODUCTION}\n${commandReference(etcdctl())}`;
