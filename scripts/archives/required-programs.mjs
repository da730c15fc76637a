// The programs that a release starts, so that a missing one is named before minutes of building.
// @ts-check
import fs from "node:fs";
import path from "node:path";

/** @param {string} platform */
export const qemuOf = (platform) => (platform === "linux-amd64" ? "qemu-x86_64" : "qemu-aarch64");

/** @param {string} name */
const isOnPath = (name) =>
  (process.env.PATH ?? "").split(path.delimiter).some((folder) => fs.existsSync(path.join(folder, name)));

/**
 * @param {{ emulated: readonly string[], hasDeb: boolean, hasRpm: boolean, installsCompiler: boolean }} plan
 * @throws if a program is not on the PATH
 */
export function requirePrograms({ emulated, hasDeb, hasRpm, installsCompiler }) {
  const packages = {
    npm: "npm",
    tar: "tar",
    gzip: "gzip",
    ...(installsCompiler && { micromamba: "micromamba" }),
    ...(hasDeb && { "dpkg-deb": "dpkg" }),
    ...(hasRpm && { rpmbuild: "rpm" }),
    ...Object.fromEntries(emulated.map((platform) => [qemuOf(platform), "qemu-user"])),
  };
  const missing = Object.entries(packages)
    .filter(([name]) => !isOnPath(name))
    .map(([name, from]) => (name === from ? name : `${name} (package ${from})`));
  if (missing.length > 0) throw new Error(`nothing was built, because the PATH lacks ${missing.join(", ")}`);
}
