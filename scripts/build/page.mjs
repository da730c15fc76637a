// Bundles the page of `etcdctl ui`. Its files become strings in the chunk of that command, so every package and archive
// has them. Run alone, it prints their sizes.
// @ts-check
import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { rolldown } from "rolldown";

/**
 * @param {string} root the checkout
 * @returns {Promise<{ files: Record<string, string>, modules: readonly string[] }>}
 */
export async function bundlePage(root) {
  const folder = path.join(root, "packages/etcdctl/src/commands/ui/page");
  /** @param {string} file */
  const read = (file) => fs.readFileSync(path.resolve(folder, file), "utf8");
  const build = await rolldown({
    input: path.join(folder, "main.tsx"),
    platform: "browser",
    // The page takes a few formats from modules whose other functions need Node.
    external: [/^node:/],
    treeshake: { moduleSideEffects: false },
    tsconfig: path.join(folder, "tsconfig.json"),
    resolve: { conditionNames: ["etcd-ts-source", "browser", "import", "default"] },
    transform: { target: "es2022" },
  });
  const [{ code, moduleIds, imports }] = (await build.generate({ format: "esm", minify: true })).output;
  await build.close();
  if (imports.length > 0) throw new Error(`the page cannot import ${imports.join(", ")}`);
  const style = read(path.join(root, "node_modules/uplot/dist/uPlot.min.css")) + read("style.css");
  return { files: { "": read("index.html"), "page.js": code, "page.css": style }, modules: moduleIds };
}

if (process.argv[1] === path.join(import.meta.dirname, "page.mjs")) {
  for (const [name, text] of Object.entries((await bundlePage(path.join(import.meta.dirname, "../.."))).files)) {
    console.log(`${name || "index.html"}: ${Buffer.byteLength(text)} bytes, ${gzipSync(text).length} with gzip`);
  }
}
