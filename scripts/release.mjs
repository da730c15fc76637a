// Publishes the packages `etcd-ts`, `etcd-ts-tools` and `@etcd-ts/client`: packs them, installs the tarballs in an empty
// project outside the repository, runs the programs and the examples from there, and publishes the same tarballs. Before
// that, it builds the standalone archives, .deb and .rpm into dist-archives/, and tests them. Each archive for Linux also
// runs under qemu-user on glibc 2.28; CI skips that for its own CPU.
//
//   npm run release -- --dry-run          everything but publishing
//   npm run release -- --version 0.4.0    sets this version in all packages, and nothing else
//   npm run release -- --archives         builds and tests the archives and the .deb, and nothing else
//     --platform NAME                     only this archive, such as linux-amd64; may be repeated
//     --rpm                               also the .rpm
//     --skip-tests                        only builds
//   npm run release -- --publish          publishes; a CI job with an identity token adds the provenance
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { requirePrograms } from "./archives/required-programs.mjs";
import { parseCommandLine } from "./command-line.mjs";
import { ensure, root } from "./ensure.mjs";

function readOptions() {
  const { values } = parseCommandLine(import.meta.url, {
    options: {
      "dry-run": { type: "boolean" },
      publish: { type: "boolean" },
      version: { type: "string" },
      archives: { type: "boolean" },
      rpm: { type: "boolean" },
      platform: { type: "string", multiple: true },
      "skip-tests": { type: "boolean" },
    },
  });
  const { version, archives, publish, platform } = values;
  if ([version !== undefined, archives || values["dry-run"], publish].filter(Boolean).length !== 1) {
    throw new Error(
      "choose one of --archives, --dry-run, --version and --publish, as in: npm run release -- --archives",
    );
  }
  if (platform && publish) throw new Error("--platform needs --archives or --dry-run");
  if (values["skip-tests"] && !archives) throw new Error("--skip-tests needs --archives");
  return values;
}

function run(command, args, env = {}) {
  const { status } = spawnSync(command, args, {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: "inherit",
    shell: process.platform === "win32",
  });
  if (status !== 0) throw new Error(`${command} ${args[0]} failed`);
}

function edit(file, change) {
  const value = JSON.parse(fs.readFileSync(path.join(root, file), "utf8"));
  change(value);
  fs.writeFileSync(path.join(root, file), `${JSON.stringify(value, undefined, 2)}\n`);
}

/** Sets the version of all packages, and of their dependencies on one another. */
function setVersion(version) {
  if (!/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version)) throw new Error(`${version} is not a version such as 0.4.0`);
  const update = (entry) => {
    entry.version = version;
    for (const name of Object.keys(entry.dependencies ?? {})) {
      if (name.startsWith("@etcd-ts/")) entry.dependencies[name] = version;
    }
  };
  const folders = fs.readdirSync(path.join(root, "packages")).map((name) => `packages/${name}`);
  for (const folder of ["", ...folders]) edit(path.join(folder, "package.json"), update);
  edit("package-lock.json", (lock) => {
    lock.version = version;
    for (const folder of ["", ...folders]) update(lock.packages[folder]);
  });
}

/**
 * In GitHub's CI, sets `repository` in package.json: npm accepts provenance only if that field is set.
 */
function addRepositoryField(name) {
  const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: repository } = process.env;
  if (!server || !repository) return;
  edit(`packages/${name}/package.json`, (entry) => {
    entry.repository = { type: "git", url: `git+${server}/${repository}.git`, directory: `packages/${name}` };
  });
}

async function archives(values) {
  ensure({ installOnly: true });
  // These need the dependencies, which a fresh clone has only now.
  const { archiveFolder, buildArchives, checkedPlatforms, hostPlatform } = await import("./archives/build.mjs");
  const { runEmulated } = await import("./archives/linux/emulate.mjs");
  const { hasToolchain } = await import("./archives/linux/native.mjs");
  const platforms = checkedPlatforms(values.platform);
  const linux = platforms.filter((platform) => platform.startsWith("linux"));
  const isTested = !values["skip-tests"];
  const emulated = linux.filter((platform) => isTested && (platform !== hostPlatform || !process.env.CI));
  const hasDeb = linux.length > 0;
  const hasRpm = hasDeb && (values.rpm || !values.archives);
  requirePrograms({ emulated, hasDeb, hasRpm, installsCompiler: !linux.every(hasToolchain) });
  ensure();
  for (const [platform, file] of await buildArchives({ platforms, hasRpm })) {
    if (isTested && platform === hostPlatform)
      run("npx", ["vitest", "run", "--project", "e2e", "test/e2e/cli/archive.test.ts"], { ETCD_TS_ARCHIVE: file });
    if (emulated.includes(platform)) await runEmulated(platform, file);
  }
  process.stderr.write(`release: the archives are in ${archiveFolder}\n`);
}

async function release(values, folder) {
  await archives(values);
  for (const name of ["client", "etcd-ts", "tools"]) addRepositoryField(name);
  run("npm", ["run", "pack", "--", "--pack-destination", folder]);
  run("npx", ["vitest", "run", "packages/etcd-ts/src/package.test.ts"], {
    ETCD_TS_TARBALLS: folder,
    ETCD_TS_NPM_INSTALL: "1",
  });
  for (const file of fs.readdirSync(folder)) {
    run("npm", ["publish", path.join(folder, file), ...(values.publish ? [] : ["--dry-run"])]);
  }
}

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-release-"));
process.on("exit", () => fs.rmSync(folder, { recursive: true, force: true }));
try {
  const values = readOptions();
  if (values.version !== undefined) setVersion(values.version);
  else if (values.archives) await archives(values);
  else await release(values, folder);
} catch (error) {
  process.stderr.write(`release: ${error.message}\n`);
  process.exitCode = 1;
}
