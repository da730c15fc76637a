// Settings of the bundles of etcdctl and etcdutl, which spend most of their time starting.
// @ts-check
import path from "node:path";

const standIn = path.join(import.meta.dirname, "../../packages/etcdutl/src/lmdb-on-demand.ts");

/** @type {import("rolldown").Plugin} Replaces lmdb with a stand-in, which loads it when a database is opened. */
export const lmdbOnDemand = {
  name: "lmdb-on-demand",
  resolveId: {
    filter: { id: /^lmdb$/ },
    handler: (id, importer) => (importer === standIn ? { id, external: true } : standIn),
  },
};

/** @type {import("rolldown").Plugin} Lets commander load child_process only if it starts a process. */
export const childProcessOnDemand = {
  name: "child-process-on-demand",
  transform: {
    filter: { id: /commander[\\/]lib[\\/]command\.js$/ },
    handler: (code) => ({
      code: code.replace(/^import childProcess .*/m, "").replaceAll("childProcess.", 'require("node:child_process").'),
      map: null,
    }),
  },
};

/** Joins what `get` loads into three files. Most other commands need them too, and each file costs time. */
export const chunksOfEtcdctl = [
  { name: "start", tags: ["$initial"] },
  { name: "keys", test: /etcdctl[\\/]src[\\/]commands[\\/]get\.ts$/ },
  { name: "connection", test: /connect[\\/]quick-client\.ts$/ },
];

/**
 * Lets a command load only those of our modules whose exports it uses, even if an index.ts names more.
 * @param {string} id
 */
export const moduleSideEffects = (id) =>
  /^node:|[\\/]packages[\\/][^\\/]+[\\/]src[\\/](?!(?:.*[\\/])?main\.ts$).*\.ts$/.test(id) ? false : undefined;
