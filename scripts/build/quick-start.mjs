// Rolldown plugins for the CommonJS bundles of etcdctl and etcdutl, which spend most of their time starting. They put
// off work that few commands need, in code that is shared with the server, generated, or another project's.
// @ts-check
import path from "node:path";

/** @typedef {import("rolldown").Plugin} Plugin */

/** Node's modules that take time to load. */
const COSTLY = "child_process|crypto|dns|fs/promises|https?|net|os|stream|tls|tty|v8|vm|worker_threads|zlib";
/** How rolldown writes an import of one of them, with the line that adds `default`; and how commander does. */
const IMPORT = new RegExp(
  String.raw`^(let (node_[\w$]+)|\s*const childProcess) = (require\("node:(?:${COSTLY})"\));(?:\n\2 = [\w.$]+\(\2(?:, 1)?\);)?$`,
  "gm",
);
const ON_DEMAND = `
function __onDemand(load) {
  let loaded;
  return new Proxy({}, { get: (_, name) => ((loaded ??= load()), name === "default" ? loaded : loaded[name]) });
}`;

/** @type {Plugin} Loads a module of Node when one of its exports is first used. */
const builtinsOnDemand = {
  name: "builtins-on-demand",
  renderChunk(code) {
    const changed = code.replace(IMPORT, "$1 = __onDemand(() => $3);");
    return changed === code ? null : changed + ON_DEMAND;
  },
};

/** @type {Plugin} Creates the descriptors of a message's fields when they are first read. */
const fieldsOnDemand = {
  name: "fields-on-demand",
  transform: {
    filter: { id: /[\\/]wire[\\/]gen[\\/]\w+\.gen\.ts$/ },
    handler: (code) =>
      code.replace(
        /^ {2}fields: (\[\n.*?\n {2}\]),$/gms,
        '  get fields() { return Object.defineProperty(this, "fields", { value: $1 }).fields; },',
      ),
  },
};

const standIn = path.join(import.meta.dirname, "../../packages/etcdutl/src/lmdb-on-demand.ts");

/** @type {Plugin} Replaces lmdb with a stand-in, which loads the real one when a database is opened. */
const lmdbOnDemand = {
  name: "lmdb-on-demand",
  resolveId: {
    filter: { id: /^lmdb$/ },
    handler: (id, importer) => (importer === standIn ? { id, external: true } : standIn),
  },
};

export const quickStartPlugins = [builtinsOnDemand, fieldsOnDemand, lmdbOnDemand];

/**
 * Lets a command load only those of our modules whose exports it uses, even if an index.ts names more.
 * @param {string} id
 */
export const moduleSideEffects = (id) =>
  /^node:|[\\/]packages[\\/][^\\/]+[\\/]src[\\/](?!(?:.*[\\/])?main\.ts$).*\.ts$/.test(id) ? false : undefined;
