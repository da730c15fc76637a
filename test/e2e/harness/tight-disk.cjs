// Loaded into a member with NODE_OPTIONS=--require: its disk seems nearly full while the file TIGHT_DISK_FILE exists.
// TIGHT_DISK_BYTES is what is left then.
const fs = require("node:fs");

const { statfsSync } = fs;
fs.statfsSync = (...args) => {
  const stats = statfsSync(...args);
  return fs.existsSync(process.env.TIGHT_DISK_FILE)
    ? { ...stats, bavail: Math.floor(Number(process.env.TIGHT_DISK_BYTES ?? 1e6) / stats.bsize) }
    : stats;
};
