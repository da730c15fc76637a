// Loaded into a member of any release by collections.mjs. Records when its main thread has collected its whole heap.
// @ts-check
"use strict";
const fs = require("node:fs");
const { constants, PerformanceObserver } = require("node:perf_hooks");

if (require("node:worker_threads").isMainThread) {
  const file = fs.openSync(`${process.env["BENCH_COLLECTIONS"]}-${process.pid}`, "a");
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      if (entry.toJSON().detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) fs.writeSync(file, `${Date.now()}\n`);
    }
  });
  observer.observe({ entryTypes: ["gc"] });
}
