/**
 * Loaded into a server with `NODE_OPTIONS=--require`: each fdatasync, and each write with O_DSYNC, takes SLOW_DISK_MS
 * longer, as on a slow disk.
 */
"use strict";
const fs = require("node:fs");

const delayMs = Number(process.env.SLOW_DISK_MS);
const { close, fdatasync, fdatasyncSync, openSync, writev } = fs;
const syncing = new Set();

fs.fdatasync = (fd, done) => void setTimeout(() => fdatasync(fd, done), delayMs);
fs.fdatasyncSync = (fd) => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs);
  fdatasyncSync(fd);
};

fs.openSync = (file, flags, mode) => {
  const fd = openSync(file, flags, mode);
  if (typeof flags === "number" && flags & fs.constants.O_DSYNC) syncing.add(fd);
  return fd;
};
fs.close = (fd, done) => {
  syncing.delete(fd);
  close(fd, done);
};
// A proxy keeps the hidden property by which `promisify` names the results.
fs.writev = new Proxy(writev, {
  apply: (_, __, args) => (syncing.has(args[0]) ? void setTimeout(writev, delayMs, ...args) : writev(...args)),
});
