/** The npm packages. A full run packs them once, into the folder that ETCD_TS_TARBALLS names. */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { registryEnvironment } from "../../environment.ts";
import { repoRoot } from "./processes.ts";

export { registryEnvironment };

/** Puts the packages into a folder, and returns their files. */
export function tarballsIn(folder: string): Readonly<Record<"server" | "tools" | "client", string>> {
  const packed = process.env["ETCD_TS_TARBALLS"];
  if (packed) fs.cpSync(packed, folder, { recursive: true });
  else {
    const options = { cwd: repoRoot, stdio: "pipe", shell: process.platform === "win32" } as const;
    execFileSync("npm", ["run", "pack", "--", "--pack-destination", folder], {
      ...options,
      env: registryEnvironment(),
    });
  }
  const { version } = JSON.parse(fs.readFileSync(path.join(repoRoot, "package.json"), "utf8"));
  const file = (name: string) => path.join(folder, `${name}-${version}.tgz`);
  return { server: file("etcd-ts"), tools: file("etcd-ts-tools"), client: file("etcd-ts-client") };
}
