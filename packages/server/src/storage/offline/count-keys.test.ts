import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { openStore } from "../convert/store.ts";
import { removeFolders, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { countCurrentKeys } from "./count-keys.ts";

afterEach(removeFolders);

it("countCurrentKeys() counts each key once, and reports its progress", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  await writeSnapshotFile(file);
  using store = openStore(file, "bbolt");
  const onProgress = vi.fn();
  expect(countCurrentKeys(store, onProgress)).toBe(7);
  expect(onProgress).toHaveBeenLastCalledWith({
    what: expect.any(String),
    doneBytes: store.bytesRead,
    totalBytes: store.sizeBytes,
  });
});
