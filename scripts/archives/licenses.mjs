// Writes the license texts of all that an archive contains.
// @ts-check
import fs from "node:fs";
import path from "node:path";
import { root } from "../ensure.mjs";
import { licensesOf } from "../build/licenses.mjs";
import { withDependencies } from "./packages.mjs";

/** Where Debian and Ubuntu keep the texts that are too long for bun-notice.txt. */
const COMMON = "/usr/share/common-licenses";

/**
 * @param {string} folder
 * @param {{ node: string, bunVersion: string | undefined }} runtimes `node` is the folder of its package
 */
export function writeLicenses(folder, { node, bunVersion }) {
  /** @param {string} file */
  const read = (file) => fs.readFileSync(path.resolve(root, file), "utf8");
  const lmdb = "node_modules/lmdb/dependencies";
  /** @type {Record<string, string>} */
  const texts = {
    "bundled-packages": read("packages/etcd-ts/dist/THIRD-PARTY-LICENSES"),
    node: read(path.join(node, "LICENSE")),
    "lmdb-js": licensesOf(withDependencies("lmdb").map((name) => path.join(root, "node_modules", name))),
    lmdb: ["COPYRIGHT", "LICENSE"].map((name) => read(`${lmdb}/lmdb/libraries/liblmdb/${name}`)).join("\n"),
    lz4: read(`${lmdb}/lz4/lib/LICENSE`),
  };
  if (bunVersion) {
    texts["bun"] = read("scripts/archives/bun-notice.txt").replaceAll("BUN_VERSION", bunVersion);
    for (const name of ["Apache-2.0", "LGPL-2", "LGPL-2.1"]) texts[name] = read(path.join(COMMON, name));
  }
  fs.copyFileSync(path.join(root, "LICENSE"), path.join(folder, "LICENSE"));
  fs.mkdirSync(path.join(folder, "licenses"));
  for (const [name, text] of Object.entries(texts))
    fs.writeFileSync(path.join(folder, "licenses", `${name}.txt`), text);
}
