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
  const folder = path.join(root, "packages/web/src");
  /** @param {string} file */
  const read = (file) => fs.readFileSync(path.resolve(folder, file), "utf8");
  const build = await rolldown({
    input: path.join(folder, "main.tsx"),
    platform: "browser",
    // The page takes a few formats from modules whose other functions need Node.
    external: [/^node:/],
    treeshake: { moduleSideEffects: false },
    tsconfig: path.join(folder, "../tsconfig.json"),
    resolve: { conditionNames: ["etcd-ts-source", "browser", "import", "default"] },
    transform: { target: "es2022" },
  });
  const names = { entryFileNames: "page.js", chunkFileNames: "[name].js" };
  const { output } = await build.generate({ format: "esm", minify: true, ...names });
  await build.close();
  const chunks = output.filter((each) => each.type === "chunk");
  const foreign = chunks.flatMap(({ imports }) => imports).filter((name) => name.startsWith("node:"));
  if (foreign.length > 0) throw new Error(`the page cannot import ${foreign.join(", ")}`);
  const scripts = Object.fromEntries(chunks.map(({ fileName, code }) => [fileName, code]));
  const style = read(path.join(root, "node_modules/uplot/dist/uPlot.min.css")) + read("style.css");
  const modules = chunks.flatMap(({ moduleIds }) => moduleIds);
  return { files: { "": read("index.html"), ...scripts, "page.css": style }, modules };
}

if (process.argv[1] === path.join(import.meta.dirname, "page.mjs")) {
  for (const [name, text] of Object.entries((await bundlePage(path.join(import.meta.dirname, "../.."))).files)) {
    console.log(`${name || "index.html"}: ${Buffer.byteLength(text)} bytes, ${gzipSync(text).length} with gzip`);
  }
}
