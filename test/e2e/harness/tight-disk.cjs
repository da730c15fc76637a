// Loaded into a member with NODE_OPTIONS=--require: its disk seems nearly full while the file TIGHT_DISK_FILE exists.
// TIGHT_DISK_BYTES is what is left then, which is a tenth of the disk.
const fs = require("node:fs");

const { statfsSync } = fs;
fs.statfsSync = (...args) => {
  const stats = statfsSync(...args);
  const bavail = Math.floor(Number(process.env.TIGHT_DISK_BYTES ?? 1e6) / stats.bsize);
  return fs.existsSync(process.env.TIGHT_DISK_FILE) ? { ...stats, bavail, bfree: bavail, blocks: 10 * bavail } : stats;
};
