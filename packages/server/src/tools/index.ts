/** tools: what etcdutl needs of storage beyond its published exports. This entry is not published. */
export { membersOfDataDir, membersOfSnapshot } from "../storage/internal.ts";
