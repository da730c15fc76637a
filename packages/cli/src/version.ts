// The `version` command of both tools.
import { flag } from "./flag.ts";
import { type Io, remarksOnResult } from "./io.ts";

declare const __ETCD_TS_VERSION__: string | undefined;

/** Defined when the tool is bundled. */
export const OWN_VERSION: string = typeof __ETCD_TS_VERSION__ === "string" ? __ETCD_TS_VERSION__ : "0.0.0";

/** Returns this project's release and the runtime's. */
export function releaseText(): string {
  const { bun, node } = process.versions;
  return `etcd-ts ${OWN_VERSION}, ${bun ? `Bun ${bun}` : `Node ${node}`}`;
}

export const versionFlag = () =>
  flag.bool("verbose", "also print the release of etcd-ts, as a terminal always does", { isExtra: true });

/** Prints etcd's two lines, which scripts parse, and this project's release only on request or for a person. */
export function printVersion(
  io: Pick<Io, "out" | "err">,
  tool: { readonly name: string; readonly etcd: string },
  isVerbose: boolean,
): void {
  io.out.write(`${tool.name} version: ${tool.etcd}\nAPI version: ${tool.etcd.replace(/\.\d+$/, "")}\n`);
  const own = `(${releaseText()})\n`;
  if (isVerbose) io.out.write(own);
  else if (remarksOnResult(io)) io.err.write(own);
}
