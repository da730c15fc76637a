// Keeps the memory of a command small while much data passes through it. On its own, V8 would let 100 MB of garbage
// accumulate: it barely accounts for buffers, and it grows the young generation.

const GARBAGE_BYTES_MAX = 16 << 20;
/** The program runs at least so many times as long as the collection before. */
const WORK_FACTOR = 8;

let collect: (() => void) | undefined;
let garbageBytes = 0;
let notBeforeMs = 0;

function openCollector(): () => void {
  // The standalone etcdctl has another engine.
  if (process.versions["bun"]) return () => {};
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  setFlagsFromString("--expose-gc");
  setFlagsFromString("--semi-space-growth-factor=1");
  return process.getBuiltinModule("node:vm").runInNewContext("gc") as () => void;
}

/** Counts bytes that will soon be garbage, and collects it when there is enough. */
export function noteGarbage(bytes: number): void {
  garbageBytes += bytes;
  if (garbageBytes < GARBAGE_BYTES_MAX || performance.now() < notBeforeMs) return;
  collect ??= openCollector();
  const startMs = performance.now();
  collect();
  garbageBytes = 0;
  notBeforeMs = performance.now() + WORK_FACTOR * (performance.now() - startMs);
}
