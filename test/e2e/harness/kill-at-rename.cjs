// Loaded into a member with NODE_OPTIONS=--require: kills it when it would rename a file that ends in KILL_AT_RENAME.
const fs = require("node:fs");

const { rename } = fs.promises;
fs.promises.rename = (from, to) => {
  if (String(from).endsWith(process.env.KILL_AT_RENAME)) process.kill(process.pid, "SIGKILL");
  return rename(from, to);
};
