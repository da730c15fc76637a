// Builds the standalone archives, for `npm run release`. One machine with Linux on x64 builds them all.
//
// On Linux, each program is one file: see linux/start.c. Elsewhere, an archive has:
//
//   etcd, etcdutl    launchers of lib/node
//   etcdctl          compiled by Bun; hands most commands over to lib/node, see packages/etcdctl/src/standalone
//   lib/             Node, the bundles of the npm package, and lmdb
//
// The archive of the tools lacks the server, and Bun, which would double its size.
// @ts-check
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { root } from "../ensure.mjs";
import { writeLicenses } from "./licenses.mjs";
import { buildLibrary, toolchain } from "./linux/native.mjs";
import { buildDeb, buildRpm, stagePackage } from "./linux/os-packages.mjs";
import { bundleLmdb, writeProgram } from "./linux/program.mjs";
import { locked, unpacked, withDependencies } from "./packages.mjs";

/** @typedef {Record<"bun" | "node", import("./packages.mjs").Pinned>} Runtimes */

/** @param {string} file */
const readJson = (file) => JSON.parse(fs.readFileSync(file, "utf8"));
const here = import.meta.dirname;
/** @type {Record<string, Runtimes>} By platform, named as in etcd's releases. */
const runtimes = readJson(path.join(here, "runtimes.json"));
const { version } = readJson(path.join(root, "package.json"));
/** On macOS and Windows, Bun uploads crash reports to the first address. The second has the same length. */
const [REPORTS, NOWHERE] = ["https://bun.report", "file:///no/reports"];

export const archiveFolder = path.join(root, "dist-archives");
export const hostPlatform = `${process.platform}-${process.arch.replace("x64", "amd64")}`;

/** @param {string} platform */
function runtimesOf(platform) {
  const found = Object.hasOwn(runtimes, platform) ? runtimes[platform] : undefined;
  if (!found) throw new Error(`there is no archive for ${platform}; choose from ${Object.keys(runtimes).join(", ")}`);
  return found;
}

/**
 * Returns the platforms to build, by default all. Throws for an unknown one.
 * @param {readonly string[]} [platforms]
 */
export function checkedPlatforms(platforms = Object.keys(runtimes)) {
  for (const platform of platforms) runtimesOf(platform);
  return platforms;
}

/** @param {string} platform */
const endingOf = (platform) => (platform.startsWith("windows") ? ".exe" : "");
/** @param {string} platform */
const bunOf = (platform) => path.join(unpacked(runtimesOf(platform).bun), "bin", `bun${endingOf(platform)}`);

/** @param {string} name */
const workFile = (name) => path.join(root, "dist-standalone", name);

/**
 * Returns the file of the etcdctl that runs on Bun.
 * @param {string} platform
 */
function compileEtcdctl(platform) {
  const file = workFile(`etcdctl-${platform}${endingOf(platform)}`);
  const runtime = fs.readFileSync(bunOf(platform));
  if (!runtime.includes(REPORTS)) throw new Error(`Bun for ${platform} has another address for crash reports`);
  for (let at = runtime.indexOf(REPORTS); at >= 0; at = runtime.indexOf(REPORTS, at)) runtime.write(NOWHERE, at);
  fs.writeFileSync(workFile("bun"), runtime, { mode: 0o755 });
  const args = [
    ...["build", "dist-standalone/etcdctl.cjs", "--compile", `--outfile=${file}`],
    // Machine code takes a third less time than bytecode. Its compiler is experimental, so it is used only for the
    // archive that the release tests.
    ...(platform === hostPlatform ? ["--aot"] : ["--bytecode", "--compile-jit-policy=8"]),
    // Without the path, Bun would download its own copy.
    ...[`--target=bun-${platform.replace("amd64", "x64")}`, `--compile-executable-path=${workFile("bun")}`],
    // Files in the working directory must not set variables or run code.
    ...["dotenv", "bunfig", "tsconfig", "package-json"].map((name) => `--no-compile-autoload-${name}`),
  ];
  // Its warnings are shown only if it fails.
  execFileSync(bunOf(hostPlatform), args, { cwd: root, stdio: "pipe", maxBuffer: 2 ** 28 });
  return file;
}

/** Builds the bundles that are published, and the one that Bun compiles. */
export function buildBundles() {
  for (const kind of ["--package", "--tools", "--standalone"]) {
    execFileSync(process.execPath, ["scripts/build.mjs", kind], { cwd: root, stdio: ["ignore", 2, 2] });
  }
}

/**
 * Returns the files that a program loads, by their path below lib/.
 * @param {string} name the folder of the npm package
 * @param {RegExp} [omitted]
 */
function bundlesOf(name, omitted = /^$/) {
  const folder = path.join(root, "packages", name);
  const files = ["bin", "dist", "dist/chunks"].flatMap((each) =>
    fs.readdirSync(path.join(folder, each)).map((file) => `${each}/${file}`),
  );
  const loaded = files.filter((file) => /^bin\/(?!.*-ts$)|\.[cm]js$/.test(file) && !omitted.test(file));
  return new Map(loaded.map((file) => [file, fs.readFileSync(path.join(folder, file))]));
}

/** @typedef {{ platform: string, folder: string, bun?: string | undefined, hasServer: boolean }} Contents */

/** @param {Contents} contents */
async function writeSingleFiles({ platform, folder, bun, hasServer }) {
  const runtime = unpacked(runtimesOf(platform).node);
  const node = workFile(`node-${platform}`);
  if (!fs.existsSync(node)) execFileSync(toolchain(platform)("strip"), ["-o", node, path.join(runtime, "bin/node")]);
  const library = await buildLibrary(platform, runtime);
  const lmdb = Buffer.from(await bundleLmdb());
  const tools = bundlesOf("tools").set("dist/lmdb.cjs", lmdb);
  writeProgram(platform, path.join(folder, "etcdctl"), { library, node, bun }, tools);
  fs.linkSync(path.join(folder, "etcdctl"), path.join(folder, "etcdutl"));
  if (!hasServer) return;
  const server = bundlesOf("etcd-ts", /etcd[cu]tl|\/(?!etcd\.|server\.)[^/]*\.cjs$/).set("dist/lmdb.cjs", lmdb);
  writeProgram(platform, path.join(folder, "etcd"), { library, node }, server);
}

/** @param {Contents} contents */
function writeLaunchers({ platform, folder, bun, hasServer }) {
  /** @type {(from: string, to: string, filter?: (file: string) => boolean) => void} */
  const copy = (from, to, filter = () => true) =>
    fs.cpSync(path.resolve(root, from), path.join(folder, to), { recursive: true, dereference: true, filter });
  const ending = endingOf(platform);
  copy(path.join(unpacked(runtimesOf(platform).node), "bin", `node${ending}`), `lib/node${ending}`);
  for (const [file, content] of bundlesOf(hasServer ? "etcd-ts" : "tools")) {
    fs.mkdirSync(path.dirname(path.join(folder, "lib", file)), { recursive: true });
    fs.writeFileSync(path.join(folder, "lib", file), content);
  }
  const native = `@lmdb/lmdb-${platform.replace("windows", "win32").replace("amd64", "x64")}`;
  copy(unpacked(locked(native)), `lib/node_modules/${native}`);
  for (const name of withDependencies("lmdb")) {
    copy(`node_modules/${name}`, `lib/node_modules/${name}`, (file) => !path.basename(file).startsWith("."));
  }
  if (bun) copy(bun, `etcdctl${ending}`);
  for (const program of ["etcdutl", ...(bun ? [] : ["etcdctl"]), ...(hasServer ? ["etcd"] : [])]) {
    const launcher = fs.readFileSync(path.join(here, ending ? "launcher.cmd" : "launcher.sh"), "utf8");
    const file = path.join(folder, ending ? `${program}.cmd` : program);
    fs.writeFileSync(file, launcher.replaceAll("@NAME@", program), { mode: 0o755 });
  }
}

/**
 * Writes the files of an archive. Needs {@link buildBundles}.
 * @param {string} platform
 * @param {string} folder
 */
export async function assemble(platform, folder, { hasServer = true } = {}) {
  const bun = hasServer ? compileEtcdctl(platform) : undefined;
  const contents = { platform, folder, bun, hasServer };
  fs.mkdirSync(folder, { recursive: true });
  if (platform.startsWith("linux")) await writeSingleFiles(contents);
  else writeLaunchers(contents);
  if (!endingOf(platform)) fs.copyFileSync(path.join(here, "install"), path.join(folder, "install"));
  for (const name of ["deploy", "docs"]) fs.cpSync(path.join(root, name), path.join(folder, name), { recursive: true });
  const readme = fs.readFileSync(path.join(here, "README.txt"), "utf8");
  fs.writeFileSync(
    path.join(folder, "README.txt"),
    hasServer ? readme : readme.replace(/^This archive also.*?\n\n(?=\S)/ms, ""),
  );
  writeLicenses(folder, {
    // Node's package for Windows lacks the license, which is the same on all platforms.
    node: unpacked(runtimesOf(endingOf(platform) ? "linux-amd64" : platform).node),
    bunVersion: bun && runtimesOf(platform).bun.package.split("@").at(-1),
  });
}

/**
 * Replaces the content of {@link archiveFolder} with archives, packages and their checksums.
 * @param {{ platforms: readonly string[], hasRpm: boolean }} options
 * @returns {Promise<Map<string, string>>} the archive of each platform that has the server
 */
export async function buildArchives({ platforms, hasRpm }) {
  runtimesOf(hostPlatform);
  buildBundles();
  fs.rmSync(archiveFolder, { recursive: true, force: true });
  const files = new Map();
  for (const platform of new Set(platforms)) {
    for (const hasServer of [false, true]) {
      const name = `etcd-ts${hasServer ? "" : "-tools"}-v${version}-${platform}`;
      const folder = path.join(archiveFolder, name);
      process.stderr.write(`release: building ${name}\n`);
      await assemble(platform, folder, { hasServer });
      // Root keeps the owners and modes when it unpacks, so they must not be the builder's.
      const attributes = ["--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX"];
      execFileSync("tar", ["-czf", `${folder}.tar.gz`, ...attributes, name], { cwd: archiveFolder });
      if (hasServer) files.set(platform, `${folder}.tar.gz`);
      if (hasServer && platform.startsWith("linux")) {
        const staged = await stagePackage(folder, workFile(`root-${platform}`));
        for (const build of hasRpm ? [buildRpm, buildDeb] : [buildDeb])
          build({ staged, platform, version, out: archiveFolder });
      }
      fs.rmSync(folder, { recursive: true });
    }
  }
  const sums = fs.readdirSync(archiveFolder).map((name) => {
    const hash = createHash("sha256").update(fs.readFileSync(path.join(archiveFolder, name)));
    return `${hash.digest("hex")}  ${name}\n`;
  });
  fs.writeFileSync(path.join(archiveFolder, "SHA256SUMS"), sums.join(""));
  return files;
}
