/** tools: what etcdutl needs of storage beyond its published exports. This entry is not published. */
export {
  countCurrentKeys,
  findOldMember,
  membersOfFiles,
  type Replaced,
  RestoreRefusal,
  replaceMember,
  requireStopped,
} from "../storage/internal.ts";
export { membersOfDataDir, membersOfSnapshot } from "../storage/internal.ts";
