// Builds dist/ as it is published (`npm pack` runs this): the library, its type declarations and third-party licenses.
// The gRPC library is bundled, so that the package has no dependencies.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { rolldown } from "rolldown";
import { licensesOf } from "../../scripts/licenses.mjs";

const root = import.meta.dirname;
const dist = path.join(root, "dist");
fs.rmSync(dist, { recursive: true, force: true });

const tsc = path.join(root, "..", "..", "node_modules", "typescript", "bin", "tsc");
const { status } = spawnSync(process.execPath, [tsc, "-p", "tsconfig.build.json"], { cwd: root, stdio: "inherit" });
if (status !== 0) process.exit(1);

const build = await rolldown({
  input: {
    index: "src/index.ts",
    "wire/index": "src/wire/index.ts",
    "concurrency/index": "src/concurrency/index.ts",
    "net/index": "src/net/index.ts",
    "text/index": "src/text/index.ts",
  },
  cwd: root,
  platform: "node",
  // Loaded only for gRPC's own diagnostics, which the library does not use.
  external: [/^node:/, "@grpc/proto-loader"],
  transform: { target: "node20.19" },
});
const { output } = await build.write({ dir: dist, format: "esm", chunkFileNames: "chunks/[name]-[hash].js" });
await build.close();

const modules = output.flatMap(({ moduleIds = [] }) => moduleIds);
fs.writeFileSync(path.join(dist, "THIRD-PARTY-LICENSES"), licensesOf(modules));
