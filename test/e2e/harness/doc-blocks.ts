/** Runs the shell blocks of a documentation page, as if a reader pasted them in order. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { freePort, repoRoot, temporaryFolder } from "./processes.ts";

/**
 * Prepended to each script. Stops the script's servers when the shell exits. If the test process dies, descriptor 3
 * reaches end of file, and the shell exits and removes its folder.
 */
const PRELUDE = `folder=$PWD
exec 3<&0 < /dev/null
{ read -r <&3 || kill $$; } > /dev/null 2>&1 & watcher=$!
disown
end() {
  kill $watcher
  for job in $(jobs -p); do kill -- -$job || kill $job; done
  wait
  if read -t 0 -u 3; then rm -rf "$folder"; fi
}
trap 'set +e; end 2> /dev/null' EXIT
`;

/** The pages that give an operator commands to run, as paths below `docs`. */
export const runbooks = (): string[] =>
  ["operating", "server"].flatMap((folder) =>
    fs.readdirSync(path.join(repoRoot, "docs", folder)).map((page) => `${folder}/${page}`),
  );

export function codeBlocks(page: string, language: string): readonly string[] {
  return blocksIn(fs.readFileSync(path.join(repoRoot, page), "utf8"), language);
}

/** Returns the fenced blocks of a language, with the names that the tools have in a checkout's `bin`. */
export function blocksIn(text: string, language: string): string[] {
  return [...text.matchAll(new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\`$`, "gm"))].map(([, block]) =>
    `${block}`.replaceAll(/\b(etcd[cu]tl)-ts\b/g, "$1"),
  );
}

/** Returns the blocks of the manual restore of a kubeadm node, with the tools under their `-ts` names. */
export function kubeadmRestore(): Record<"plan" | "stop" | "start" | "check", string> {
  const text = fs.readFileSync(path.join(repoRoot, "docs/operating/without-ssh.md"), "utf8");
  const blocks = [...text.matchAll(/^```(?:ba)?sh\n(.*?)^```$/gms)].map(([, block]) => `${block}`);
  const blockWith = (words: string): string => {
    const block = blocks.find((each) => each.includes(words));
    if (block === undefined) throw new Error(`without-ssh.md has no block with "${words}"`);
    return block;
  };
  return {
    plan: blockWith("--replace --dry-run"),
    stop: blockWith("stop kubelet"),
    start: blockWith("start kubelet"),
    check: blockWith("--context k8s doctor"),
  };
}

/** Replaces each port of 127.0.0.1 by a free one. */
export async function onFreePorts(script: string): Promise<string> {
  const pattern = /(?<=127\.0\.0\.1:)\d+/g;
  const ports = new Map<string, number>();
  for (const port of new Set(script.match(pattern))) ports.set(port, await freePort());
  return script.replaceAll(pattern, (port) => String(ports.get(port)));
}

/** Returns whether a server of the script failed to start because another process had taken its port. */
function hasPortConflict(folder: string): boolean {
  const logs = fs.readdirSync(folder).filter((name) => name.endsWith(".log"));
  return logs.some((name) => fs.readFileSync(path.join(folder, name), "utf8").includes("bind: address already in use"));
}

export interface Attempt {
  /** Working directory, empty at first; servers write their logs there. */
  readonly folder: string;
  readonly script: string;
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Runs a script in one shell that stops at the first failure. `prepare` is called again, to choose other ports, if a
 * server could not get its port. Returns the output, which ends with the exit code.
 */
export async function runScript(prepare: (folder: string) => Promise<Omit<Attempt, "folder">>): Promise<string> {
  for (let attempt = 0; attempt < 5; attempt++) {
    using folder = temporaryFolder("docs");
    const output = await runOnce({ folder: folder.path, ...(await prepare(folder.path)) });
    if (output !== undefined) return output;
  }
  throw new Error("no free ports");
}

async function runOnce({ folder, script, env }: Attempt): Promise<string | undefined> {
  const shell = spawn("bash", ["-euo", "pipefail", "-c", PRELUDE + script], { cwd: folder, env, stdio: "pipe" });
  let output = "";
  for (const stream of [shell.stdout, shell.stderr]) {
    stream.on("data", (piece: Buffer) => {
      output += piece.toString();
    });
  }
  // The script waits for its servers without a timeout, so kill it if a server cannot bind its port.
  let isAborted = false;
  const timer = setInterval(() => {
    if (isAborted || !hasPortConflict(folder)) return;
    isAborted = true;
    shell.kill("SIGTERM");
  }, 200);
  const [code] = (await once(shell, "close")) as [number | null];
  clearInterval(timer);
  return isAborted ? undefined : `${output}\nexit code ${code}`;
}
