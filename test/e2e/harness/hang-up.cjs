// Preloaded into a tool: ends its terminal right before its first output, or else before its exit.
"use strict";
const fs = require("node:fs");
const tty = require("node:tty");

function hangUp() {
  if (!tty.isatty(0)) return;
  process.kill(Number(process.env.TERMINAL_PID), "SIGKILL");
  while (tty.isatty(0)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
}

if (require("node:worker_threads").isMainThread) {
  const { writeSync } = fs;
  fs.writeSync = (fd, ...rest) => {
    if (fd === 1 || fd === 2) hangUp();
    return writeSync(fd, ...rest);
  };
  process.on("exit", hangUp);
}
