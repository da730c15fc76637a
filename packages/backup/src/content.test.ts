import { createHash } from "node:crypto";
import fc from "fast-check";
import { expect, it } from "vitest";
import { ContentWriter, decodeContent } from "./content.ts";
import { decodeFrames, encodeFrame, type FrameHeader } from "./frame.ts";
import { BUFFERED_BYTES_MAX } from "./limits.ts";

function* cut(bytes: Buffer, size: number) {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

function* endless(start: Uint8Array) {
  yield start;
  for (;;) yield Buffer.alloc(1024);
}

it("records are read back however the stream is cut, with each change's place in its revision", async () => {
  const revisions = fc.array(fc.array(fc.uint8Array({ maxLength: 30 }), { minLength: 1 }));
  await fc.assert(
    fc.asyncProperty(revisions, fc.integer({ min: 1, max: 200 }), async (written, size) => {
      const content = new ContentWriter();
      for (const [revision, changes] of written.entries()) {
        content.addRevision(revision, 7);
        for (const stored of changes) content.addChange({ isDeletion: false, stored });
      }
      const read: Uint8Array[][] = written.map(() => []);
      for await (const records of decodeContent(cut(Buffer.concat(content.pieces), size))) {
        for (const part of records.filter((each) => each.kind === "change")) {
          for (const [at, { stored }] of part.events.entries())
            read[part.revision]![part.skipped + at] = Uint8Array.from(stored);
        }
      }
      expect(read).toEqual(written);
    }),
    { seed: 1, numRuns: 50 },
  );
});

it.each([
  ["zeros", [0], "unknown kind of record 0"],
  ["a record of 1 GB", [2, 64, 0, 0, 0], "a record has 1073741824 bytes"],
])("content with %s is refused before it is read", async (_what, start, problem) => {
  await expect(decodeContent(endless(Uint8Array.from(start))).next()).rejects.toThrow(problem);
});

it("a frame too large for memory is read back, and what follows it without end is refused", async () => {
  const content = Buffer.alloc(BUFFERED_BYTES_MAX + 5, "content");
  const frames = decodeFrames(endless(encodeFrame({ frame: 1 } as FrameHeader, content).bytes), "segment");
  const hash = createHash("md5");
  for (const piece of (await frames.next()).value.content) hash.update(piece);
  expect(hash.digest()).toEqual(createHash("md5").update(content).digest());
  await expect(frames.next()).rejects.toThrow("segment is damaged: no frame starts at byte");
});
