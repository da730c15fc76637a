import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { jobOf } from "../../convert/job.ts";
import { hasRightHash } from "../database-file.ts";
import { writeSnapshot } from "./snapshot.ts";

it("writeSnapshot() copies a snapshot that it has built on another disk", async () => {
  const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-remains-"));
  onTestFinished(() => fs.rmSync(scratch, { recursive: true }));
  const paths = { scratch, staging: fs.mkdtempSync(`${scratch}/`), file: path.join(scratch, "out.db") };
  const job = jobOf({});
  const rename = vi.fn(job.files.rename).mockRejectedValueOnce(Object.assign(new Error(), { code: "EXDEV" }));
  await writeSnapshot({ tables: new Map(), keyRows: [], keyBytes: 0 }, paths, {
    ...job,
    files: { ...job.files, rename },
  });
  expect(hasRightHash(paths.file)).toBe(true);
});
