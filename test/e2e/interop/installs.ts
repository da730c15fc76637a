/**
 * Each way to install only the tools into a folder. Each returns the folder of the programs. The archive of the tools and
 * the .deb lie beside ETCD_TS_ARCHIVE.
 */
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { expect } from "vitest";
import { repoRoot } from "../harness/processes.ts";
import { registryEnvironment, tarballsIn } from "../harness/tarballs.ts";

export const archive = process.env["ETCD_TS_ARCHIVE"];

const exec = (command: string, args: string[], cwd: string) =>
  execFileSync(command, args, { cwd, env: registryEnvironment(), encoding: "utf8", stdio: "pipe" });

function built(pattern: RegExp): string {
  const parent = path.dirname(String(archive));
  return path.join(parent, String(fs.readdirSync(parent).find((name) => pattern.test(name))));
}

export function installFromNpm(folder: string): string {
  const prefix = path.join(folder, "prefix");
  exec("npm", ["install", "--global", "--prefer-offline", "--prefix", prefix, tarballsIn(folder).tools], folder);
  expect(fs.readdirSync(`${prefix}/lib/node_modules/etcd-ts-tools/dist/deploy`)).toContain("etcd-backup.service");
  expect(fs.readdirSync(`${prefix}/lib/node_modules/etcd-ts-tools/dist/docs/operating`)).toContain("recovery.md");
  return path.join(prefix, "bin");
}

export const isGitCheckout = fs.existsSync(path.join(repoRoot, ".git"));

/** Installs the last commit, as docs/operating/deploy.md says. */
export function installFromGit(folder: string): string {
  // `npm test` passes on `ignore-scripts` of this checkout's .npmrc, with which npm would not build the clone.
  const flags = ["--ignore-scripts=false", "--allow-git=all", "--prefer-offline", "--prefix", folder];
  exec("npm", ["install", ...flags, `git+${pathToFileURL(repoRoot)}`], folder);
  const bin = path.join(folder, "bin");
  fs.mkdirSync(bin);
  for (const name of ["etcdctl", "etcdutl"]) {
    fs.symlinkSync(path.join(folder, "node_modules/.bin", name), path.join(bin, `${name}-ts`));
  }
  return bin;
}

export function installFromArchive(folder: string): string {
  const file = built(/^etcd-ts-tools-v.*-linux-amd64/);
  expect(exec("tar", ["-tvzf", file], folder)).toMatch(/^(?:.(?:rwxr-xr-x|rw-r--r--) .*\n)+$/);
  exec("tar", ["-xzf", file, "--strip-components=1"], folder);
  // As if a user with umask 027 had unpacked it.
  fs.chmodSync(path.join(folder, "etcdctl"), 0o750);
  expect(fs.existsSync(path.join(folder, "etcd"))).toBe(false);
  for (const _ of ["install", "upgrade"]) exec("./install", [path.join(folder, "prefix")], folder);
  expect(fs.statSync(path.join(folder, "prefix/bin/etcdutl-ts")).mode & 0o777).toBe(0o755);
  for (const name of ["etcdctl", "etcdutl"]) fs.rmSync(path.join(folder, name));
  return path.join(folder, "prefix/bin");
}

export function installFromDeb(folder: string): string {
  const root = path.join(folder, "root");
  for (const name of ["info", "updates"]) fs.mkdirSync(path.join(root, "var/lib/dpkg", name), { recursive: true });
  const options = [`--root=${root}`, `--log=${folder}/log`, "--force-depends,not-root,bad-path"];
  exec("dpkg", [...options, "--install", built(/_amd64\.deb$/)], folder);
  const files = exec("find", ["usr", "-type", "f"], root).trim().split("\n");
  expect(files.filter((file) => !/etcd[cu]tl-ts|etcd-ts-tools/.test(file))).toEqual([]);
  expect(files).toContain("usr/share/bash-completion/completions/etcdctl-ts");
  expect(exec("zcat", ["usr/share/man/man1/etcdctl-ts.1.gz"], root)).toContain('.SS "etcdctl\\-ts backup run ');
  return path.join(root, "usr/bin");
}
