/** A runbook must put back what it has switched off, or the next reboot undoes the recovery. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { repoRoot } from "../harness/processes.ts";

const read = (page: string): string => fs.readFileSync(path.join(repoRoot, "docs", page), "utf8");

it.each([
  ["operating/without-ssh.md", "1. Find the newest data directory", "etcd"],
  ["operating/without-ssh.md", "4. Start the cluster", "etcd"],
  ["operating/without-ssh.md", "2. Start the new member", "etcd"],
])("a machine that was disabled after a lost quorum is enabled by %s, %s", (page, heading, unit) => {
  const section = read(page)
    .split(/^##+ /m)
    .find((each) => each.startsWith(heading));
  expect(section).toContain(`systemctl enable --now ${unit}`);
});

it.each([
  ["operating/continuous-backup.md", /pause pruning.*resume it/],
  ["operating/containers.md", /pause it first.*\n.*resume it, and set the policy back/],
  ["operating/containers.md", /disasterRecovery.*Turn it off.*on again/],
  ["operating/containers.md", /removeMemberOnContainerTermination.*Turn it off.*on again/],
  ["operating/deletions.md", /pause anything.*resume what you have paused/s],
  ["operating/restore-cluster.md", /Pause any job.*resume it/],
  ["operating/upgrade-etcd.md", /nothing restarts them.*Enable again/s],
  ["server/repair.md", /--snapshot-count.*set that back/],
])("%s puts back what it has changed: %s", (page, steps) => {
  expect(read(page)).toMatch(steps);
});
