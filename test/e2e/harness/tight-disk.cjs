// Loaded into a member with NODE_OPTIONS=--require: its disk seems nearly full while the file TIGHT_DISK_FILE exists.
const fs = require("node:fs");

const { statfsSync } = fs;
fs.statfsSync = (...args) => {
  const stats = statfsSync(...args);
  return fs.existsSync(process.env.TIGHT_DISK_FILE) ? { ...stats, bavail: Math.floor(1e6 / stats.bsize) } : stats;
};
