// @module-tag slow
/**
 * The published packages `etcd-ts` and `@etcd-ts/client`, used in a project outside the repository: the programs, the
 * types, the examples of the README, and what is left behind by a killed test.
 *
 * With ETCD_TS_NPM_INSTALL, as in `npm run release`, `npm install` installs the tarballs. Otherwise
 * they are unpacked, and their dependencies come from the repository, so that no registry is needed.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { rolldown } from "rolldown";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { registryEnvironment, tarballsIn } from "../../../test/e2e/harness/tarballs.ts";
import { reservePorts } from "./ports.ts";

/** Timeout for every wait, long enough for a busy machine. */
const WAIT_LIMIT_MS = 250_000;
vi.setConfig({ testTimeout: WAIT_LIMIT_MS });

const root = path.resolve(import.meta.dirname, "../../..");
const folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts package-")));
const project = path.join(folder, "project");
const temporary = path.join(folder, "temporary");
/** An example whose first line names its file. */
const EXAMPLE = /```[jt]s\n\/\/ (\S+)\n(.*?)```/gs;
const children: ChildProcess[] = [];

function run(command: string, args: readonly string[], cwd = project): string {
  const env = command === "npm" ? registryEnvironment() : process.env;
  return execFileSync(command, args, {
    cwd,
    env,
    encoding: "utf8",
    stdio: "pipe",
    shell: process.platform === "win32",
  });
}

const node = (...args: string[]) => run(process.execPath, args);

/** Unpacks the tarballs into node_modules and links their dependencies to the repository's copies. */
function unpack(tarballs: readonly string[]): void {
  for (const tarball of tarballs) {
    run("tar", ["-xzf", tarball], folder);
    const { name, dependencies, optionalDependencies } = JSON.parse(
      fs.readFileSync(path.join(folder, "package", "package.json"), "utf8"),
    );
    const target = path.join(project, "node_modules", name);
    fs.mkdirSync(path.dirname(target), { recursive: true });
    fs.renameSync(path.join(folder, "package"), target);
    for (const dependency of Object.keys({ ...dependencies, ...optionalDependencies })) link(dependency);
  }
}

function link(name: string): void {
  const place = path.join(project, "node_modules", name);
  fs.mkdirSync(path.dirname(place), { recursive: true });
  if (!fs.existsSync(place)) fs.symlinkSync(path.join(root, "node_modules", name), place, "junction");
}

/** Returns the path of an installed program. */
function program(name: string): string {
  const installed = path.join(project, "node_modules", "etcd-ts");
  return path.join(installed, JSON.parse(fs.readFileSync(path.join(installed, "package.json"), "utf8")).bin[name]);
}

beforeAll(() => {
  for (const each of [project, temporary]) fs.mkdirSync(each);
  fs.writeFileSync(path.join(project, "package.json"), '{ "type": "module" }');
  const tarballs = Object.values(tarballsIn(folder));
  if (process.env["ETCD_TS_NPM_INSTALL"]) run("npm", ["install", ...tarballs]);
  else unpack(tarballs);
  for (const tool of ["vitest", "typescript", "@types/node", "undici-types"]) link(tool);
  const readme = fs.readFileSync(path.join(project, "node_modules", "etcd-ts", "README.md"), "utf8");
  for (const [, file, code] of readme.matchAll(EXAMPLE)) {
    fs.writeFileSync(path.join(project, file as string), code as string);
  }
}, WAIT_LIMIT_MS);

afterAll(() => {
  for (const child of children) child.kill("SIGKILL");
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 10, retryDelay: 100 });
});

it("the installed programs start a server, write, read and show versions", async () => {
  const ports = await reservePorts(2);
  const [client, peer] = ports.numbers.map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const flags = ["--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer];
  const server = spawn(process.execPath, [program("etcd-ts"), ...flags], { cwd: project, stdio: "ignore" });
  children.push(server);
  const etcdctl = (...args: string[]) => node(program("etcdctl"), "--endpoints", client, ...args);
  await vi.waitFor(() => expect(etcdctl("put", "foo", "bar")).toBe("OK\n"), { timeout: WAIT_LIMIT_MS });
  expect(etcdctl("get", "foo")).toBe("foo\nbar\n");
  expect(node(program("etcdutl"), "version")).toMatch(/^etcdutl version: 3\.5/);
  expect(node(program("etcd"), "--version")).toMatch(/^etcd Version: 3\.5/);
  // The spawned process is the server itself, not a wrapper, so killing it closes the port.
  server.kill("SIGKILL");
  await once(server, "exit");
  const refused = new Promise((resolve) => net.connect(Number(new URL(client).port), "127.0.0.1").on("error", resolve));
  await expect(refused).resolves.toMatchObject({ code: "ECONNREFUSED" });
  ports.release();
});

it("the types compile with --strict and without skipLibCheck", () => {
  const options = ["--strict", "--noEmit", "--target", "es2022", "--module", "nodenext", "--types", "node"];
  node("node_modules/typescript/bin/tsc", ...options, "embedded.mts");
});

it("the entry points have types under the resolution that `module: commonjs` implies", () => {
  const code = 'import { KV } from "@etcd-ts/client/wire";\nexport const path: string = KV.methods.range.path;\n';
  fs.writeFileSync(path.join(project, "classic.ts"), code);
  const options = [
    "--strict",
    "--noEmit",
    "--skipLibCheck",
    "--target",
    "es2022",
    "--module",
    "commonjs",
    "--types",
    "node",
  ];
  node("node_modules/typescript/bin/tsc", ...options, "classic.ts");
});

it("a test server, a backup and a restore work with the limits of Yarn's Plug'n'Play", () => {
  // Like Yarn's file, this one must reach every process, and its file handles have no sync() and no disposal.
  const loaded = path.join(folder, "loaded");
  const preload = path.join(project, ".pnp.cjs");
  fs.writeFileSync(
    preload,
    `const fs = require("node:fs");
    fs.appendFileSync(${JSON.stringify(loaded)}, process.argv[1] + "\\n");
    const { open } = fs.promises;
    const missing = { sync: undefined, datasync: undefined, [Symbol.asyncDispose]: undefined };
    fs.promises.open = async (...args) => Object.assign(await open(...args), missing);`,
  );
  const code = `
    import { execFileSync } from "node:child_process";
    import { startTestEtcd } from "etcd-ts";
    const etcd = await startTestEtcd();
    const [etcdctl, etcdutl] = process.argv.slice(1).map((file) => (...args) => execFileSync(process.execPath, [file, ...args]));
    etcdctl("--endpoints", etcd.endpoint, "--dial-timeout=200s", "--command-timeout=200s", "backup", "run", "yarn-backup", "--once");
    etcdctl("--endpoints", etcd.endpoint, "--dial-timeout=200s", "snapshot", "save", "yarn.db");
    etcdutl("snapshot", "restore", "yarn.db", "--data-dir", "yarn-restored");
    await etcd.close();`;
  const env = { ...process.env, NODE_OPTIONS: `--require "${preload}"` };
  const words = ["--input-type=module", "--eval", code, program("etcdctl"), program("etcdutl")];
  execFileSync(process.execPath, words, { cwd: project, env, stdio: "pipe" });
  expect(fs.readFileSync(loaded, "utf8")).toContain("member.mjs");
  expect(fs.existsSync(path.join(project, "yarn-restored", "member", "wal"))).toBe(true);
});

it("the examples of the README pass as tests of a new project", () => {
  fs.writeFileSync(
    path.join(project, "setup.test.js"),
    `import { connect } from "@etcd-ts/client";
    import { expect, test } from "vitest";
    test("the setup file has started an etcd", async () => {
      const client = await connect({ endpoints: process.env.ETCD_ENDPOINT });
      await client.put("a", "b");
      client.close();
    });`,
  );
  expect(node("node_modules/vitest/vitest.mjs", "run", `--testTimeout=${WAIT_LIMIT_MS}`)).toMatch(/Tests .*2 passed/);
});

it("the first examples of both libraries run with `node FILE` in a project that `npm init` has made", () => {
  const fresh = path.join(project, "fresh");
  fs.mkdirSync(fresh);
  run("npm", ["init", "--yes"], fresh);
  const runExample = (library: string, index: number, change = (code: string) => code) => {
    const readme = fs.readFileSync(path.join(project, "node_modules", library, "README.md"), "utf8");
    const [, file = "", code = ""] = [...readme.matchAll(EXAMPLE)].at(index) ?? [];
    fs.writeFileSync(path.join(fresh, file), change(code));
    return run(process.execPath, [file], fresh);
  };
  const withServer = (code: string) => `import { startTestEtcd } from "etcd-ts";
    await using etcd = await startTestEtcd();
    ${code.replace("connect()", "connect({ endpoints: etcd.endpoint })")}`;

  expect(runExample("@etcd-ts/client", 0, withServer)).toBe("hello\n");
  expect(runExample("etcd-ts", 0)).toContain("pass 1");
  expect(runExample("etcd-ts", -1)).toMatch(/^http:\/\/127\.0\.0\.1:\d+\n$/);
});

/** Starts a server, writes a key and prints it. */
const usingBoth = (load: (names: string, from: string) => string, client = "@etcd-ts/client") => `
  ${load("{ startTestEtcd }", "etcd-ts")}
  ${load("{ connect }", client)}
  startTestEtcd().then(async (etcd) => {
    const client = await connect({ endpoints: etcd.endpoint });
    await client.put("a", "b");
    console.log(await client.get("a").string());
    client.close();
    await etcd.close();
  }, (error) => console.log(error.message));`;
const requiring = (names: string, from: string) => `const ${names} = require("${from}");`;
const importing = (names: string, from: string) => `import ${names} from "${from}";`;

it("both packages load where require() cannot load ES modules, as in Jest", () => {
  expect(node("--no-experimental-require-module", "--eval", usingBoth(requiring))).toBe("b\n");
});

it("require() and import give the same classes", () => {
  const code =
    'import("@etcd-ts/client").then((m) => console.log(m.EtcdError === require("@etcd-ts/client").EtcdError))';
  expect(node("--eval", code)).toBe("true\n");
});

it("the client works in a CommonJS bundle, and the server says that it must stay external", async () => {
  const input = path.join(project, "app.mjs");
  fs.writeFileSync(input, usingBoth(importing));
  const runBundled = async (external: string[]) => {
    // Like esbuild, leaves import.meta empty.
    const transform = { define: { "import.meta.url": "undefined", "import.meta.dirname": "undefined" } };
    await using build = await rolldown({ input, platform: "node", external, transform });
    await build.write({ file: path.join(project, "bundle", "app.cjs"), format: "cjs", codeSplitting: false });
    return node("bundle/app.cjs");
  };
  expect(await runBundled(["etcd-ts"])).toBe("b\n");
  expect(await runBundled([])).toContain("mark it as external");
});

it("the root folder, which an install from a git URL packs, has the programs and both libraries", () => {
  const clone = path.join(folder, "clone");
  for (const name of [
    "package.json",
    "package-lock.json",
    "tsconfig.json",
    "bin",
    "deploy",
    "docs",
    "scripts",
    "packages",
  ]) {
    const filter = (file: string) => !/^(dist.*|testdata)$/.test(path.basename(file));
    fs.cpSync(path.join(root, name), path.join(clone, name), { recursive: true, filter });
  }
  fs.symlinkSync(path.join(root, "node_modules"), path.join(clone, "node_modules"), "junction");
  run("npm", ["pack", "--ignore-scripts=false"], clone);
  const app = path.join(project, "from-git");
  const installed = path.join(app, "node_modules", "etcd-ts");
  fs.mkdirSync(installed, { recursive: true });
  const tarball = fs.readdirSync(clone).find((name) => name.endsWith(".tgz")) as string;
  run("tar", ["-xzf", path.join(clone, tarball), "--strip-components=1"], installed);
  const { bin, dependencies, optionalDependencies } = JSON.parse(
    fs.readFileSync(path.join(installed, "package.json"), "utf8"),
  );
  const published = JSON.parse(fs.readFileSync(path.join(root, "packages/etcd-ts/package.json"), "utf8"));
  expect({ bin, dependencies }).toEqual({ bin: published.bin, dependencies: published.dependencies });
  expect(optionalDependencies).toEqual(published.optionalDependencies);
  expect(node(path.join(installed, bin.etcdutl), "version")).toMatch(/^etcdutl version/);
  const code = usingBoth(importing, "etcd-ts/client");
  expect(run(process.execPath, ["--input-type=module", "--eval", code], app)).toBe("b\n");
});

/** Returns the processes whose command line contains the folder for temporary data. */
const members = () =>
  run("ps", ["-A", "-o", "args="])
    .split("\n")
    .filter((line) => line.includes(temporary));

it.skipIf(process.platform === "win32").each(["starts", "has started", "has paused a member", "has stopped a member"])(
  "nothing is left of a test that is killed while it %s",
  async (moment) => {
    const code = `
      import { startTestEtcd } from "etcd-ts";
      const moment = process.argv[1];
      const starting = startTestEtcd();
      if (moment !== "starts") {
        const { members: [member] } = await starting;
        if (moment === "has paused a member") member.pause();
        if (moment === "has stopped a member") await member.stop();
      }
      setInterval(() => {}, 1000);
      console.log("now");`;
    const test = spawn(process.execPath, ["--input-type=module", "--eval", code, moment], {
      cwd: project,
      env: { ...process.env, TMPDIR: temporary },
      stdio: ["ignore", "pipe", "inherit"],
    });
    children.push(test);
    await once(test.stdout, "data");
    await vi.waitFor(() => expect(members()).not.toEqual([]), { timeout: WAIT_LIMIT_MS });
    test.kill("SIGKILL");
    await vi.waitFor(() => expect(members()).toEqual([]), { timeout: WAIT_LIMIT_MS });
    expect(fs.readdirSync(temporary)).toEqual([]);
  },
);
