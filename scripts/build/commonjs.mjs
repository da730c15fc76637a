// @ts-check
// Writes the CommonJS form of a library, for loaders that cannot require() an ES module, such as Jest's.
import fs from "node:fs";
import path from "node:path";

/**
 * Writes `build` to `dist`/cjs, together with a copy of the type declarations in `dist`.
 *
 * @param {import("rolldown").RolldownBuild} build
 * @param {string} dist
 * @returns {Promise<void>}
 */
export async function writeCommonJs(build, dist) {
  const dir = path.join(dist, "cjs");
  const declarations = fs.readdirSync(dist, { recursive: true, encoding: "utf8" }).filter((f) => f.endsWith(".d.ts"));
  // Jest has no import() either.
  await build.write({ dir, format: "cjs", chunkFileNames: "chunks/[name]-[hash].js", dynamicImportInCjs: false });
  for (const file of declarations) fs.cpSync(path.join(dist, file), path.join(dir, file));
  fs.writeFileSync(path.join(dir, "package.json"), '{ "type": "commonjs" }\n');
}
