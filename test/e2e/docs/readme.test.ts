/** Runs the shell blocks of README.md in order, in a folder of symlinks, so that data and logs stay out of the repo. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { codeBlocks, runScript } from "../harness/doc-blocks.ts";
import { freePort, repoRoot } from "../harness/processes.ts";
import { registryEnvironment, tarballsIn } from "../harness/tarballs.ts";

/**
 * Simulates the reader's second terminal: the server running there gets Ctrl-C before the next one starts. Job control
 * gives each server its own process group, as a terminal does.
 */
const OTHER_TERMINAL = `set -m
stop() { kill -INT -- -$server && wait $server || true; }
serve() {
  [ -z "\${server-}" ] || stop
  : > server.log
  env $SETTINGS "$@" >> server.log 2>&1 & server=$!
  until grep -q "ready to serve client requests" server.log; do kill -0 $server || { cat server.log && exit 1; }; sleep 0.1; done
}`;

/** Returns whether `npm install` can work. An empty cache makes npm ask the registry. */
function hasRegistry(folder: string): boolean {
  const args = ["view", "lmdb", "version", "--fetch-retries=0", "--cache", path.join(folder, "cache")];
  const { status } = spawnSync("npm", args, { env: registryEnvironment(), shell: process.platform === "win32" });
  if (status !== 0) console.warn("README: `npm install` is skipped, as there is no registry");
  return status === 0;
}

/** Returns variables that make servers started by `serve` and `etcdctl` use free ports. */
async function onFreePorts(): Promise<NodeJS.ProcessEnv> {
  const [client, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
  const settings = [
    ...[`ETCD_LISTEN_CLIENT_URLS=${client}`, `ETCD_ADVERTISE_CLIENT_URLS=${client}`, `ETCD_LISTEN_PEER_URLS=${peer}`],
    ...[`ETCD_INITIAL_ADVERTISE_PEER_URLS=${peer}`, `ETCD_INITIAL_CLUSTER=default=${peer}`],
  ];
  return { ...registryEnvironment(), SETTINGS: settings.join(" "), ETCDCTL_ENDPOINTS: client };
}

it("all shell blocks of README.md work in order", async () => {
  const output = await runScript(async (folder) => {
    for (const name of fs.readdirSync(repoRoot)) {
      if (!/^\.|\.(etcd|db|log|tgz)$/.test(name)) fs.symlinkSync(path.join(repoRoot, name), path.join(folder, name));
    }
    const canInstall = hasRegistry(folder);
    const script = [
      OTHER_TERMINAL,
      // On Windows, npm puts the programs into the prefix itself.
      "PATH=$PWD/global/bin:$PWD/global:$PATH",
      ...codeBlocks("README.md", "sh"),
      'etcdctl get /demo/color --print-value-only | sed "s/^/after the restore: /"',
      "ls default.etcd",
    ]
      .join("\n")
      .replaceAll(/^npm start/gm, "serve npm start")
      .replace(/^etcdutl /m, "stop\n$&")
      .replaceAll(/^npm install/gm, canInstall ? "npm install" : "# npm install")
      .replaceAll(/^etcd[cu]tl(?= )/gm, canInstall ? "$&-ts" : "bin/$&");
    const env = { ...(await onFreePorts()), npm_config_prefix: path.join(folder, "global") };
    return { script, env };
  });
  expect(output).toMatch(/exit code 0$/);
  expect(output).toMatch(/^\/demo\/color\nblue$/m);
  expect(output).toMatch(/^released .* of 1 members$/m);
  expect(output).toMatch(/^after the restore: blue$/m);
  expect(output).toMatch(/^member\.replaced-/m);
}, 900_000);

it("the shell blocks of the package READMEs, and the etcd3 examples, work in a new project", async ({ skip }) => {
  const output = await runScript(async (folder) => {
    skip(!hasRegistry(folder), "there is no registry");
    tarballsIn(folder);
    const blocks = [
      ...codeBlocks("packages/client/README.md", "sh"),
      ...codeBlocks("packages/etcd-ts/README.md", "sh"),
    ];
    const isInstallation = (block: string) => block.startsWith("npm install");
    // Install the locally packed tarballs instead of the registry's packages.
    const installations = blocks
      .filter(isInstallation)
      .map((block) =>
        block.replace(/ etcd-ts\b/, " ../etcd-ts-[0-9]*.tgz").replace("@etcd-ts/client", "../etcd-ts-client-*.tgz"),
      );
    const others = blocks.filter((block) => !isInstallation(block)).join("\n");
    const examples = codeBlocks("docs/coming-from-etcd3.md", "js").map((block) => `{\n${block}}\n`);
    const program = [
      'const { Etcd3 } = require("etcd3");',
      "const client = new Etcd3({ hosts: process.env.ETCDCTL_ENDPOINTS });",
      `(async () => {\n${examples.join("")}client.close();\nconsole.log("etcd3 done");\n})();`,
    ];
    fs.writeFileSync(path.join(folder, "etcd3.cjs"), program.join("\n"));
    const script = [
      OTHER_TERMINAL,
      "mkdir project && cd project && npm init --yes",
      ...installations,
      others.replaceAll(/^npx etcd-ts$/gm, "serve npx etcd-ts"),
      "npm install --ignore-scripts etcd3 && cp ../etcd3.cjs . && node etcd3.cjs",
    ];
    return { script: script.join("\n"), env: await onFreePorts() };
  });
  expect(output).toMatch(/exit code 0$/);
  expect(output).toMatch(/^foo\nbar\n[\s\S]*^etcd3 done$/m);
}, 900_000);
