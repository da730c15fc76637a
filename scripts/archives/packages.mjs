// Fetches the prebuilt programs that go into the archives from npm's registry. They are no dependencies of the
// project, so `npm ci` does not download them.
// @ts-check
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { root } from "../ensure.mjs";

/** @typedef {{ package: string, integrity: string }} Pinned `package` is NAME@VERSION */

const cache = path.join(root, "node_modules", ".cache", "archives");

/** @param {string} key */
const folderOf = (key) => path.join(cache, createHash("sha256").update(key).digest("hex").slice(0, 16));

/**
 * Returns a folder that `fill` has filled, now or in an earlier build with the same key.
 * @param {string} key
 * @param {(folder: string) => Promise<void>} fill
 */
export async function cached(key, fill) {
  const folder = folderOf(key);
  if (fs.existsSync(folder)) return folder;
  fs.mkdirSync(cache, { recursive: true });
  const work = fs.mkdtempSync(`${folder}-`);
  await fill(work);
  fs.renameSync(work, folder);
  return folder;
}

/**
 * Returns a folder with the files of a package. Runs none of its scripts.
 * @param {Pinned} pinned
 */
export function unpacked({ package: name, integrity }) {
  const folder = folderOf(integrity);
  if (fs.existsSync(folder)) return folder;
  fs.mkdirSync(cache, { recursive: true });
  const work = fs.mkdtempSync(`${folder}-`);
  try {
    process.stderr.write(`release: fetching ${name}\n`);
    execFileSync("npm", ["pack", name, "--loglevel=error"], { cwd: work, stdio: ["ignore", "ignore", 2] });
    const tarball = path.join(work, String(fs.readdirSync(work)[0]));
    const found = `sha512-${createHash("sha512").update(fs.readFileSync(tarball)).digest("base64")}`;
    if (found !== integrity) throw new Error(`${name} has the hash ${found} instead of ${integrity}`);
    const files = path.join(work, "files");
    fs.mkdirSync(files);
    execFileSync("tar", ["-xzf", tarball, "--strip-components=1", "--no-same-owner", "-C", files]);
    fs.renameSync(files, folder);
    return folder;
  } finally {
    fs.rmSync(work, { recursive: true, force: true });
  }
}

/** @param {string} name */
function lockEntry(name) {
  const entry = JSON.parse(fs.readFileSync(path.join(root, "package-lock.json"), "utf8")).packages[
    `node_modules/${name}`
  ];
  if (!entry) throw new Error(`${name} is not in package-lock.json`);
  return entry;
}

/**
 * @param {string} name
 * @returns {Pinned} the version in the lock file
 */
export function locked(name) {
  const { version, integrity } = lockEntry(name);
  return { package: `${name}@${version}`, integrity };
}

/**
 * @param {string} name
 * @returns {string[]} the package and all that it needs, without optional packages
 */
export const withDependencies = (name) => [
  ...new Set([name, ...Object.keys(lockEntry(name).dependencies ?? {}).flatMap(withDependencies)]),
];
