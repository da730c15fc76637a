// Adapts lmdb's native module to Wine. Windows can map more than a file has, and LMDB relies on that to grow. Wine
// cannot, so here the file gets its full size first, and LMDB maps it piece by piece.
const fs = require("node:fs");

const FILE_BYTES = 64 * 1024 * 1024;
const MDB_REMAP_CHUNKS = 0x4000000;

module.exports = (native) => {
  const { Env } = native;
  // `new` needs a function of this kind.
  native.Env = function FixedSizeEnv() {
    const environment = new Env();
    const open = (options, flags, ...rest) => {
      fs.truncateSync(options.path, Math.max(fs.statSync(options.path).size, FILE_BYTES));
      return Env.prototype.open.call(
        environment,
        { ...options, mapSize: FILE_BYTES },
        flags | MDB_REMAP_CHUNKS,
        ...rest,
      );
    };
    return Object.defineProperty(environment, "open", { value: open });
  };
  native.Env.prototype = Env.prototype;
  return native;
};
