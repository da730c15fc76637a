// Builds the standalone archives, for `npm run release`. One machine with Linux or macOS builds them all.
//
//   etcd, etcdutl    launchers of lib/node
//   etcdctl          compiled by Bun; hands most commands over to lib/node, see packages/etcdctl/src/standalone
//   lib/             Node, the bundles of the npm package, and lmdb
//   licenses/
// @ts-check
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { root } from "../ensure.mjs";
import { locked, unpacked, withDependencies } from "./packages.mjs";

/** @typedef {Record<"bun" | "node", import("./packages.mjs").Pinned>} Runtimes */

/** @param {string} file */
const readJson = (file) => JSON.parse(fs.readFileSync(file, "utf8"));
const here = import.meta.dirname;
/** @type {Record<string, Runtimes>} By platform, named as in etcd's releases. */
const runtimes = readJson(path.join(here, "runtimes.json"));
const { version } = readJson(path.join(root, "package.json"));
/** Where Debian and Ubuntu keep the license of the JavaScript engine in Bun. */
const LGPL = "/usr/share/common-licenses/LGPL-2.1";

export const archiveFolder = path.join(root, "dist-archives");
export const hostPlatform = `${process.platform}-${process.arch.replace("x64", "amd64")}`;

/** @param {string} platform */
function runtimesOf(platform) {
  const found = Object.hasOwn(runtimes, platform) ? runtimes[platform] : undefined;
  if (!found) throw new Error(`there is no archive for ${platform}; choose from ${Object.keys(runtimes).join(", ")}`);
  return found;
}

/** @param {string} platform */
const endingOf = (platform) => (platform.startsWith("windows") ? ".exe" : "");
/** @param {string} platform */
const bunOf = (platform) => path.join(unpacked(runtimesOf(platform).bun), "bin", `bun${endingOf(platform)}`);

/**
 * @param {string} platform
 * @param {string} file
 */
function compileEtcdctl(platform, file) {
  const args = [
    ...["build", "dist-standalone/etcdctl.cjs", "--compile", `--outfile=${file}`],
    // Machine code takes a third less time than bytecode. Its compiler is experimental, so it is used only for the
    // archive that the release tests.
    ...(platform === hostPlatform ? ["--aot"] : ["--bytecode", "--compile-jit-policy=8"]),
    // Without the path, Bun would download its own copy.
    ...[`--target=bun-${platform.replace("amd64", "x64")}`, `--compile-executable-path=${bunOf(platform)}`],
    // Files in the working directory must not set variables or run code.
    ...["dotenv", "bunfig", "tsconfig", "package-json"].map((name) => `--no-compile-autoload-${name}`),
  ];
  // Its warnings are shown only if it fails.
  execFileSync(bunOf(hostPlatform), args, { cwd: root, stdio: "pipe", maxBuffer: 2 ** 28 });
}

/** Builds the bundles that are published, and the one that Bun compiles. */
export function buildBundles() {
  for (const kind of ["--package", "--standalone"]) {
    execFileSync(process.execPath, ["scripts/build.mjs", kind], { cwd: root, stdio: ["ignore", 2, 2] });
  }
}

/**
 * Writes the files of an archive. Needs {@link buildBundles}.
 * @param {string} platform
 * @param {string} folder
 */
export function assemble(platform, folder) {
  /** @type {(from: string, to: string, filter?: (file: string) => boolean) => void} */
  const copy = (from, to, filter = () => true) =>
    fs.cpSync(path.resolve(root, from), path.join(folder, to), { recursive: true, dereference: true, filter });
  const ending = endingOf(platform);
  const { bun, node } = runtimesOf(platform);
  const dist = path.join(root, "packages/etcd-ts/dist");
  fs.rmSync(folder, { recursive: true, force: true });

  copy(path.join(unpacked(node), "bin", `node${ending}`), `lib/node${ending}`);
  copy("bin", "lib/bin", (file) => file !== path.join(root, "bin", "etcd-ts"));
  copy(dist, "lib/dist", (file) => /^(?:chunks|.*\.[cm]js|)$/.test(path.relative(dist, file)));
  const native = `@lmdb/lmdb-${platform.replace("windows", "win32").replace("amd64", "x64")}`;
  copy(unpacked(locked(native)), `lib/node_modules/${native}`);
  // Each keeps its license file.
  for (const name of withDependencies("lmdb")) {
    copy(`node_modules/${name}`, `lib/node_modules/${name}`, (file) => !path.basename(file).startsWith("."));
  }

  compileEtcdctl(platform, path.join(folder, `etcdctl${ending}`));
  for (const program of ["etcd", "etcdutl"]) {
    const launcher = fs.readFileSync(path.join(here, ending ? "launcher.cmd" : "launcher.sh"), "utf8");
    const file = path.join(folder, ending ? `${program}.cmd` : program);
    fs.writeFileSync(file, launcher.replaceAll("PROGRAM", program), { mode: 0o755 });
  }

  copy("LICENSE", "LICENSE");
  copy(path.join(here, "README.txt"), "README.txt");
  copy(path.join(dist, "THIRD-PARTY-LICENSES"), "licenses/bundled-packages.txt");
  // Node's package for Windows lacks the file, which is the same on all platforms.
  copy(path.join(unpacked(ending ? runtimesOf("linux-amd64").node : node), "LICENSE"), "licenses/node.txt");
  const notice = fs.readFileSync(path.join(here, "bun-notice.txt"), "utf8");
  const bunVersion = String(bun.package.split("@").at(-1));
  fs.writeFileSync(path.join(folder, "licenses/bun.txt"), notice.replaceAll("BUN_VERSION", bunVersion));
  if (fs.existsSync(LGPL)) copy(LGPL, "licenses/LGPL-2.1.txt");
}

/**
 * Replaces the content of {@link archiveFolder} with archives and their checksums.
 * @param {readonly string[]} platforms
 * @returns {Map<string, string>} the file of each platform
 */
export function buildArchives(platforms = Object.keys(runtimes)) {
  for (const platform of [hostPlatform, ...platforms]) runtimesOf(platform);
  buildBundles();
  fs.rmSync(archiveFolder, { recursive: true, force: true });
  const files = new Map();
  let sums = "";
  for (const platform of new Set(platforms)) {
    const name = `etcd-ts-v${version}-${platform}`;
    const file = path.join(archiveFolder, `${name}.tar.gz`);
    process.stderr.write(`release: building ${name}\n`);
    assemble(platform, path.join(archiveFolder, name));
    // Root keeps the owners when it unpacks.
    execFileSync("tar", ["-czf", file, "--owner=0", "--group=0", "--numeric-owner", name], { cwd: archiveFolder });
    fs.rmSync(path.join(archiveFolder, name), { recursive: true });
    sums += `${createHash("sha256").update(fs.readFileSync(file)).digest("hex")}  ${name}.tar.gz\n`;
    files.set(platform, file);
  }
  fs.writeFileSync(path.join(archiveFolder, "SHA256SUMS"), sums);
  return files;
}
