// Checks that package-lock.json pins every package by hash without naming a registry, and that docs/internals/architecture.md
// gives a reason for each run-time dependency. `npm test` runs it; separately: node scripts/check/check-lock.mjs
import fs from "node:fs";
import path from "node:path";
import { root } from "../ensure.mjs";

const { packages } = JSON.parse(fs.readFileSync(path.join(root, "package-lock.json"), "utf8"));
const fetched = Object.entries(packages).filter(([folder, entry]) => folder.includes("node_modules/") && !entry.link);
const problems = fetched.flatMap(([folder, { integrity, resolved }]) => [
  ...(/^sha512-/.test(integrity ?? "")
    ? []
    : [`${folder}: no integrity hash (npm view PACKAGE@VERSION dist.integrity)`]),
  ...(resolved === undefined ? [] : [`${folder}: must not have a registry URL (${resolved})`]),
]);
const reasons = fs.readFileSync(path.join(root, "docs", "internals", "architecture.md"), "utf8");
for (const [folder, { dependencies = {} }] of Object.entries(packages)) {
  if (!folder.startsWith("packages/")) continue;
  for (const name of Object.keys(dependencies)) {
    if (name.startsWith("@etcd-ts/") || reasons.includes(`\`${name}\``)) continue;
    problems.push(`${folder}: docs/internals/architecture.md does not explain the dependency on ${name}`);
  }
}
for (const problem of problems) process.stdout.write(`${problem}\n`);
process.stdout.write(`lock file: ${fetched.length} packages, ${problems.length} problems\n`);
process.exit(problems.length === 0 ? 0 : 1);
