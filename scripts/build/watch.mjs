// `npm run build -- --watch`
// @ts-check
import { setTimeout } from "node:timers/promises";
import { ensure, sourceHash } from "../ensure.mjs";

/** Polling also works in a container's mounted folder, and with editors that replace a file to save it. */
const POLL_MS = 500;

/**
 * Builds the programs whenever a source has changed. A failed build leaves the last good one in place.
 * @returns {Promise<never>}
 */
export async function watch() {
  let tried = "";
  for (;;) {
    try {
      const current = sourceHash();
      if (current !== tried) {
        tried = current;
        ensure();
        process.stderr.write("etcd-ts: built; waiting for changes\n");
      }
    } catch (error) {
      process.stderr.write(`etcd-ts: ${/** @type {Error} */ (error).message}; waiting for changes\n`);
    }
    await setTimeout(POLL_MS);
  }
}
