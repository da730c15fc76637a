// @ts-check
// The tests that CI may skip. Any other skip fails it, because a skip looks like a pass.
import { spawnSync } from "node:child_process";
import fs from "node:fs";

/** @type {readonly (readonly [cause: string, test: RegExp, applies?: boolean])[]} */
const CAUSES = [
  [
    "no package repository has etcd 3.6 or 3.7",
    /interop\/(?:releases|upgrade)\.test|\b3\.[67]\b/,
    !process.env["ETCD_REAL_36_BIN"] || !process.env["ETCD_REAL_37_BIN"],
  ],
  ["no package repository has etcd's main branch", /of the main branch/, !process.env["ETCD_REAL_MAIN_BIN"]],
  ["this machine has no FUSE device", /e2e\/power\//, !fs.existsSync("/dev/fuse")],
  [
    "this machine has no loop device",
    /restore-room\.test.*\broot\b|file-systems\.test/,
    !fs.existsSync("/dev/loop-control"),
  ],
  ["this kernel has no XFS", /file-systems\.test.*XFS/, !fs.existsSync("/sys/fs/xfs")],
  ["this kernel has no btrfs", /file-systems\.test.*btrfs/, !fs.existsSync("/sys/fs/btrfs")],
  ["this machine has no cgroups of version 1", /e2e\/containers\//, !fs.existsSync("/sys/fs/cgroup/memory")],
  [
    "this machine allows no network namespace",
    /own-machines\.test|cluster-over-ssh\.test.*over SSH/,
    spawnSync("unshare", ["--net", "true"]).status !== 0,
  ],
  ["this copy is no git repository", /tools of the git URL/, !fs.existsSync(new URL("../../.git", import.meta.url))],
  ["the test needs a user other than root", /if the directory is read-only/, process.getuid?.() === 0],
  ["the scripts of the Go raft library are not in this repository", /golden files of the Go library/],
];

/**
 * Returns why CI may skip a test; undefined if it may not.
 * @param {string} test its file and its full name
 * @returns {string | undefined}
 */
export const causeOfSkip = (test) => CAUSES.find(([, pattern, applies = true]) => applies && pattern.test(test))?.[0];
