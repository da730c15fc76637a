// The scheduled verification of `backup run`. It is a process of etcdutl, which has the storage code.
import { execFile } from "node:child_process";
import os from "node:os";
import type { Verdict } from "@etcd-ts/backup/writer";
import type { Io } from "@etcd-ts/cli";

const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

/** @param args the flags and the repository @throws if etcdutl ends without a verdict */
export function verifyInChild(
  io: Io,
  args: readonly string[],
  { signal, input }: { readonly signal: AbortSignal; readonly input: Uint8Array | undefined },
): Promise<Verdict> {
  const [program, ...words] = [...io.sibling("etcdutl"), "verify", "--write-out=json", ...args];
  return new Promise((resolve, reject) => {
    const child = execFile(program!, words, { signal, maxBuffer: OUTPUT_BYTES_MAX }, (error, stdout, stderr) => {
      try {
        const { bases, problems }: { bases: { base: string; incomplete?: true }[]; problems: string[] } =
          JSON.parse(stdout);
        resolve({ restored: bases.flatMap(({ base, incomplete }) => (incomplete ? [] : base)), problems });
      } catch {
        const said = stderr
          .trim()
          .split("\n")
          .at(-1)
          ?.replace(/^Error: /, "");
        reject(new Error(said || `etcdutl has ended with ${error?.signal ?? error?.code}`));
      }
    });
    // If the child has ended early, its own error says why.
    child.stdin?.on("error", () => {}).end(input);
    try {
      // It may run beside a member.
      if (child.pid !== undefined) os.setPriority(child.pid, os.constants.priority.PRIORITY_LOW);
    } catch {
      // It works at any priority.
    }
  });
}
