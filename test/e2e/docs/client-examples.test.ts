/**
 * Compiles and runs every TypeScript example in the docs of the client library against its npm package.
 * The examples are the code blocks, and the code spans in a table's last column if it is headed `@etcd-ts/client`. An
 * example may use `client` and the library's exports without declaring them.
 * `console.log(...); // text` must print that text.
 */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import * as library from "@etcd-ts/client";
import { codeBlocks } from "../harness/doc-blocks.ts";
import { Member, repoRoot, temporaryFolder } from "../harness/processes.ts";
import { tarballsIn } from "../harness/tarballs.ts";

const PAGES = ["packages/client/README.md", "docs/coming-from-etcd3.md"];
const TIME_LIMIT_MS = 240_000;

interface Example {
  readonly name: string;
  readonly code: string;
}

function examplesOf(page: string): Example[] {
  const text = fs.readFileSync(path.join(repoRoot, page), "utf8");
  const tables = [...text.matchAll(/^\|.*\| `@etcd-ts\/client` \|\n((?:\|.*\n)+)/gm)];
  const cells = tables.flatMap(([, rows = ""]) => rows.split("\n").map((row) => row.split("|").at(-2) ?? ""));
  const statements = cells.flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map(([, code]) => `${code};`));
  const codes = [...codeBlocks(page, "ts"), ...statements];
  return codes.map((code, i) => ({ name: `${path.basename(page, ".md")}-${i + 1}`, code }));
}

/** Turns an example into a module by adding the imports and the client that the example does not declare. */
function moduleOf(code: string, endpoint: string): string {
  const connected = code
    .replaceAll("connect()", `connect({ endpoints: "${endpoint}" })`)
    .replaceAll("127.0.0.1:2379", endpoint);
  const isUsed = (name: string) => new RegExp(`(?<![.\\w"])${name}\\b`).test(code);
  const names = Object.keys(library).filter((name) => isUsed(name) && !code.includes('from "@etcd-ts/client"'));
  const prelude = [`import { ${names.join(", ")} } from "@etcd-ts/client";`];
  if (isUsed("client") && !/\bclient = /.test(code)) {
    prelude.push('import { connect as connectFirst } from "@etcd-ts/client";');
    prelude.push(`await using client = await connectFirst({ endpoints: "${endpoint}" });`);
  }
  return `${prelude.join("\n")}\n${connected}\nexport {};\n`;
}

it("every example of the client's pages compiles strictly and runs with the packed library", async () => {
  using folder = temporaryFolder("examples");
  const run = (command: string, args: readonly string[], cwd = folder.path): string => {
    const { status, stdout, stderr } = spawnSync(command, args, { cwd, encoding: "utf8", timeout: TIME_LIMIT_MS });
    if (status !== 0) throw new Error(`${command} ${args.join(" ")} failed:\n${stdout}\n${stderr}`);
    return stdout;
  };
  const modules = path.join(folder.path, "node_modules");
  fs.mkdirSync(`${modules}/@etcd-ts/client`, { recursive: true });
  run("tar", ["-xzf", tarballsIn(folder.path).client, "-C", `${modules}/@etcd-ts/client`, "--strip-components", "1"]);
  for (const name of ["@grpc", "@types"]) {
    fs.symlinkSync(path.join(repoRoot, "node_modules", name), path.join(modules, name), "junction");
  }

  await using member = await Member.start({ dataDir: path.join(folder.path, "data") });
  const examples = PAGES.flatMap(examplesOf);
  expect(examples.length).toBeGreaterThan(20);
  for (const { name, code } of examples) fs.writeFileSync(`${folder.path}/${name}.ts`, moduleOf(code, member.endpoint));
  const compilerOptions = { strict: true, target: "ES2023", module: "NodeNext", types: ["node"] };
  fs.writeFileSync(`${folder.path}/tsconfig.json`, JSON.stringify({ compilerOptions }));
  fs.writeFileSync(`${folder.path}/package.json`, '{ "type": "module" }');
  run(path.join(repoRoot, "node_modules", ".bin", "tsc"), []);

  // Each example starts with the same keys.
  const main = [
    'import { connect } from "@etcd-ts/client";',
    `const client = await connect({ endpoints: "${member.endpoint}" });`,
    ...examples.map(
      ({ name }) => `await client.deleteAll(""); await client.put("foo", 1);
      console.log("== ${name}"); await import("./${name}.js");`,
    ),
    "process.exit();",
  ];
  fs.writeFileSync(`${folder.path}/main.js`, main.join("\n"));
  const outputs = run(process.execPath, ["main.js"])
    .split(/^== .*\n/m)
    .slice(1);
  for (const [i, { name, code }] of examples.entries()) {
    const expected = [...code.matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(([, text]) => text);
    expect(outputs[i]?.split("\n"), name).toEqual(expect.arrayContaining(expected));
  }
});
