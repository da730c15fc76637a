// Licenses of the packages that a bundle contains, for the published packages.
import fs from "node:fs";
import path from "node:path";

/** Returns the license texts for the modules of a bundle, given by path. */
export function licensesOf(modules) {
  const folders = new Set(modules.map((id) => /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(id)?.[0]));
  folders.delete(undefined);
  return [...folders]
    .sort()
    .map((folder) => {
      const { name, version, license } = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8"));
      const file = fs.readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
      const text = file ? fs.readFileSync(path.join(folder, file), "utf8") : `License: ${license}\n`;
      return `${name} ${version}\n\n${text}`;
    })
    .join(`\n${"-".repeat(80)}\n\n`);
}
