// The folder in which vitest keeps the transformed sources between runs of `npm test`.
import { hash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";

/**
 * vitest finds an entry by the text of its source and of vitest.config.ts. An entry also has the files that its imports
 * resolve to, and depends on the compiler's options. So a change of these files starts a new folder.
 */
const SETTINGS = ["package-lock.json", "{.,packages/*}/{package,tsconfig}.json"];

/** Returns the folder for the checkout's present settings, and removes those of earlier ones. */
export function moduleCacheFolder(root: string): string {
  const files = fs.globSync(SETTINGS, { cwd: root }).sort();
  const settings = files.map((file) => [file, fs.readFileSync(path.join(root, file), "utf8")]);
  const parent = path.join(root, "node_modules", ".cache", "etcd-ts-modules");
  const folder = path.join(parent, hash("sha1", JSON.stringify(settings)));
  if (!fs.existsSync(folder)) fs.rmSync(parent, { recursive: true, force: true });
  fs.mkdirSync(folder, { recursive: true });
  return folder;
}
