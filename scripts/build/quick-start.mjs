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

/**
 * Lets a command load only those of our modules whose exports it uses, even if an index.ts names more.
 * @param {string} id
 */
export const moduleSideEffects = (id) =>
  /^node:|[\\/]packages[\\/][^\\/]+[\\/]src[\\/](?!(?:.*[\\/])?main\.ts$).*\.ts$/.test(id) ? false : undefined;
