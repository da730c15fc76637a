import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it } from "vitest";
import { moduleCacheFolder } from "./module-cache.ts";

it.each(["package-lock.json", "package.json", "tsconfig.json", "packages/a/package.json", "packages/a/tsconfig.json"])(
  "the transformed sources are kept until %s changes",
  (file) => {
    using root = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "module-cache-"));
    fs.mkdirSync(path.join(root.path, "packages/a"), { recursive: true });
    fs.writeFileSync(path.join(root.path, file), "1");
    const entry = path.join(moduleCacheFolder(root.path), "entry");
    fs.writeFileSync(entry, "");
    expect(fs.readdirSync(moduleCacheFolder(root.path))).toEqual(["entry"]);

    fs.writeFileSync(path.join(root.path, file), "2");
    expect(fs.readdirSync(moduleCacheFolder(root.path))).toEqual([]);
    expect(fs.existsSync(entry)).toBe(false);
  },
);
