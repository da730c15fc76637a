// Loaded into Node under Wine. Refuses what Wine allows and Windows does not, so that no test passes by them.
const fs = require("node:fs");
const path = require("node:path");

/** libuv's flag for an open without sharing, which fails while anybody has the file open. */
const UV_FS_O_EXLOCK = 0x10000000;

function refuse(syscall, file) {
  const error = new Error(`EPERM: operation not permitted, ${syscall} '${file}'`);
  throw Object.assign(error, { code: "EPERM", errno: -4048, syscall, path: file });
}

function isOpen(file) {
  try {
    fs.closeSync(fs.openSync(file, UV_FS_O_EXLOCK));
    return false;
  } catch (error) {
    return error.code === "EBUSY";
  }
}

function holdsOpenFile(folder) {
  return fs.readdirSync(folder, { withFileTypes: true }).some((entry) => {
    const file = path.join(folder, entry.name);
    return entry.isDirectory() ? holdsOpenFile(file) : isOpen(file);
  });
}

/** Runs `rule` before both forms of an operation. */
function guard(name, rule) {
  const blocking = fs[`${name}Sync`];
  const promising = fs.promises[name];
  fs[`${name}Sync`] = (file, ...rest) => rule(file) ?? blocking(file, ...rest);
  fs.promises[name] = async (file, ...rest) => rule(file) ?? promising(file, ...rest);
}

// On the drive Z:, Wine shows the /proc of Linux.
const { existsSync } = fs;
fs.existsSync = (file) => !String(file).startsWith("/proc/") && existsSync(file);

// An ordinary user lacks the privilege.
guard("symlink", (target) => refuse("symlink", target));
guard("rename", (from) => {
  const isFolder = fs.statSync(from, { throwIfNoEntry: false })?.isDirectory();
  if (isFolder && holdsOpenFile(from)) refuse("rename", from);
});
