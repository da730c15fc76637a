import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import type * as Harness from "./testing/harness.ts";

const source = fileURLToPath(new URL(".", import.meta.url));
const root = path.resolve(source, "../../..");

test("the example in CONTRIBUTING.md adds a working command with one new file and one new line", async () => {
  const guide = fs.readFileSync(path.join(root, "CONTRIBUTING.md"), "utf8");
  const [file, line] = [...guide.matchAll(/```ts\n([\s\S]*?)```/g)].map(([, code]) => code as string);
  const name = /packages\/etcdctl\/src\/(commands\/\w+\.ts)/.exec(guide)?.[1] as string;
  // Copy the source to a folder inside the repository, so that its imports still resolve.
  const parent = path.join(root, "node_modules", ".cache", "@etcd-ts");
  fs.mkdirSync(parent, { recursive: true });
  const copy = fs.mkdtempSync(path.join(parent, "etcdctl-"));
  try {
    fs.cpSync(source, copy, { recursive: true });
    fs.writeFileSync(path.join(copy, name), file as string);
    fs.appendFileSync(path.join(copy, "commands", "index.ts"), line as string);
    const { etcdctl, header } = (await import(path.join(copy, "testing", "harness.ts"))) as typeof Harness;
    const answers = { Range: () => ({ header: header(3), count: 12 }) };
    expect(await etcdctl(["count", "/config/"], { answers })).toMatchObject({ exit: 0, out: "12\n" });
    expect((await etcdctl(["--help"])).out).toContain("count");
    expect((await etcdctl(["__complete", "cou"])).out).toMatch(/^count\t/);
  } finally {
    fs.rmSync(copy, { recursive: true, force: true });
  }
});
