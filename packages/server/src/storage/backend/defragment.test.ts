import path from "node:path";
import { afterAll, expect, it, vi } from "vitest";
import { utf8Bytes } from "../../lib/bytes.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import type { LmdbBackend } from "./backend.ts";
import { openBackend } from "./index.ts";

afterAll(removeFolders);

function open(file: string) {
  const options = { path: file, clock: new VirtualClock(), logger: silentLogger, onFatal: () => {} };
  return openBackend({ ...options, commits: "inline", mapSizeBytes: 2 ** 30 });
}

it("buffered deletions are committed before the copy, so that the new file has no room for their rows", async () => {
  await using backend = await open(path.join(temporaryFolder(), "db.lmdb"));
  backend.write((tx) => tx.put("lease", utf8Bytes("large"), Buffer.alloc(2 ** 22)));
  await backend.flush();
  backend.write((tx) => tx.delete("lease", utf8Bytes("large")));
  expect((await backend.defragment()).afterBytes).toBeLessThan(2 ** 20);
});

it("a write that is flushed just before the switch survives if the new file cannot take it", async () => {
  await using backend = (await open(path.join(temporaryFolder(), "db.lmdb"))) as LmdbBackend;
  const copyTo = vi.spyOn(backend, "copyTo");
  const pause = backend.pause.bind(backend);
  vi.spyOn(backend, "pause")
    .mockImplementationOnce(pause)
    .mockImplementationOnce(async () => {
      const [fresh] = copyTo.mock.lastCall ?? expect.fail("no copy");
      vi.spyOn(fresh.committer, "commit").mockRejectedValueOnce(new Error("input/output error"));
      backend.write((tx) => tx.put("lease", utf8Bytes("late"), utf8Bytes("kept")));
      await backend.flush();
      await pause();
    });

  await expect(backend.defragment()).rejects.toThrow("input/output error");
  expect(backend.has("lease", utf8Bytes("late"))).toBe(true);
});
