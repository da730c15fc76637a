/** Checks the flags in the texts of the tools, including advice for faults that no test stages. */
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import type { AnyCommand } from "../../../packages/cli/src/index.ts";
import { etcdctl } from "../../../packages/etcdctl/src/program.ts";
import { etcdutl } from "../../../packages/etcdutl/src/program.ts";
import { flagSpecs } from "../../../packages/server/src/config/flags.ts";
import { repoRoot } from "../harness/processes.ts";

const PACKAGES = ["backup", "cli", "etcdctl", "etcdutl", "kubernetes", "sources", "undo", "web"];
const FOLDERS = [
  ...PACKAGES.map((name) => `${name}/src`),
  "server/src/storage",
  "server/src/salvage",
  "server/src/etcdserver",
];
/** Leaves out decrements and the variables of CSS. */
const FLAG = /(?<![\w-]|var\()--[a-z][a-z\d-]*(?![\w$-]|\.[\w#]|":)/g;
/** Flags of other programs. */
const FOREIGN = ["--decrypt", "--encryption-provider-config", "--level", "--norc", "--out", "--wait"];
/** Those of kubeadm, kubectl, crictl, systemctl, journalctl and sudo, which `etcdctl cluster` runs or prints. */
const OF_HOSTS = `--certificate-key --client-name --node-name --org --print-join-command --upload-certs
  --client --ignore-not-found --kubeconfig --request-timeout --selector --server --tls-server-name --label
  --address --container --minify --patch --previous --stdin --subresource --tail
  --full --no-block --no-legend --plain --property --type --lines --no-pager --prompt`.split(/\s+/);
/** A family of flags, a field of the web page, and a mistake in a message of etcd. */
const OTHER_WORDS = ["--keep", "--time", "--revision-bump"];

const tools: Readonly<Record<string, AnyCommand>> = { etcdctl: etcdctl(), etcdutl: etcdutl() };
const sources = FOLDERS.map((folder) => path.join(repoRoot, "packages", folder))
  .flatMap((folder) => fs.readdirSync(folder, { recursive: true }).map((name) => path.join(folder, String(name))))
  .filter((file) => /(?<!\.test|\.gen)\.tsx?$/.test(file) && !/\btesting\b/.test(path.relative(repoRoot, file)))
  .map((file) => ({ file, code: fs.readFileSync(file, "utf8").replace(/^\s*(?:\/\/|\/?\*).*/gm, "") }));

const flagsOf = (command: AnyCommand): unknown[] => [
  ...command.options.map(({ long }) => long),
  ...command.commands.flatMap(flagsOf),
];

test("every flag in a text exists", () => {
  const ofServer = flagSpecs.map(({ name }) => `--${name}`);
  const known = new Set([
    ...Object.values(tools).flatMap(flagsOf),
    ...ofServer,
    ...FOREIGN,
    ...OF_HOSTS,
    ...OTHER_WORDS,
  ]);
  const unknown = sources.flatMap(({ file, code }) =>
    (code.match(FLAG) ?? []).filter((flag) => !known.has(flag)).map((flag) => `${file}: ${flag}`),
  );
  expect(unknown).toEqual([]);
});

test("every command line in a text has only flags of its command", () => {
  const lines = sources.flatMap(({ code }) => code.match(/(?<=["`]|: )etcd[cu]tl [^"`|;,&\n]*--[^"`|;,&\n]*/g) ?? []);
  expect(lines.length).toBeGreaterThan(100);
  const wrong = lines.filter((line) => {
    const [tool = "", ...words] = line.split(" ");
    const { command } = tools[tool]!.resolve(words);
    return line.match(FLAG)?.some((flag) => !command.findFlag(flag));
  });
  expect(wrong).toEqual([]);
});
