// Loaded into a program with NODE_OPTIONS=--require: gives it the faults of a network share.
//   HALF_RENAME=NAME  each rename to a file of this name removes that file, and fails
//   NO_SOCKETS=yes    no Unix socket can be created
const fs = require("node:fs");
const net = require("node:net");
const path = require("node:path");

const { rename } = fs.promises;
fs.promises.rename = async (from, to) => {
  if (path.basename(String(to)) !== process.env.HALF_RENAME) return rename(from, to);
  fs.rmSync(to, { force: true });
  throw Object.assign(new Error("injected"), { code: "EACCES", syscall: "rename", path: from });
};

const { listen } = net.Server.prototype;
net.Server.prototype.listen = function (address, ...rest) {
  if (!process.env.NO_SOCKETS || typeof address !== "string") return listen.call(this, address, ...rest);
  process.nextTick(() => this.emit("error", Object.assign(new Error("injected"), { code: "EPERM" })));
  return this;
};
