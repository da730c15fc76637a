/** What the output of a step shows: which writes it gives up, and which diagnosis or precaution it has reached. */
import type { Diagnosis } from "../../../packages/etcdctl/src/commands/cluster/diagnosis/diagnose.ts";

/** A step's word that it may drop writes. */
export interface Excuse {
  /** Those that have the writes. */
  readonly hosts: readonly string[];
  /** Their writes are not excused. Undefined stands for all other hosts. */
  readonly keeping?: readonly string[];
}

const HOSTS = String.raw`(\w(?:, \w)*)`;
const MEMBERS = String.raw`((?:\w+ \(\S+\)(?:, )?)+)`;
const OF_ONLY_THESE = [
  `${HOSTS} may have writes that the other members lack`,
  String.raw`Replace the member on (\w), .* That host may have writes that the cluster lacks`,
  `Writes that only ${HOSTS} may have`,
  `Writes that are only on ${MEMBERS}`,
  `may overwrite writes that only ${HOSTS} has`,
].map((source) => new RegExp(String.raw`\b${source}`, "g"));
const CHOICE = new RegExp(
  `To keep cluster \\d, on ${HOSTS}, at .* give up the writes that only ${HOSTS} may have`,
  "g",
);
const OF_ALL_ON_THESE = [
  /newest data, (\w):\S+, may lack keys/g,
  new RegExp(`If ${HOSTS} was restored meanwhile, this`, "g"),
];

const hostsIn = (list = ""): string[] =>
  list.includes("(") ? [...list.matchAll(/\/\/(\w):/g)].map(([, name = ""]) => name) : list.split(", ");

/** @param text the paragraph of the step that was taken, and the output of its command */
export const excusesIn = (text: string): Excuse[] => [
  ...OF_ONLY_THESE.flatMap((sign) => [...text.matchAll(sign)]).map(([, list]) => ({ hosts: hostsIn(list) })),
  ...[...text.matchAll(CHOICE)].map(([, kept, list]) => ({ hosts: hostsIn(list), keeping: hostsIn(kept) })),
  ...OF_ALL_ON_THESE.flatMap((sign) => [...text.matchAll(sign)]).map(([, list]) => ({
    hosts: hostsIn(list),
    keeping: [],
  })),
];

/** The model has no addresses and no slow election, and each exchange is whole. The tests beside the commands have those. */
type Modelled = Exclude<Diagnosis["kind"], "new address" | "election" | "restore source">;

const DIAGNOSES: Readonly<Record<Modelled, RegExp>> = {
  healthy: /"kind":"none"/,
  start: /Start etcd again on/,
  join: /Replace the member on/,
  recover: /recover the cluster from the newest data/,
  "finish recovery": /keeps etcd from starting on the hosts that have not joined/,
  "finish restore": /`cluster restore` is unfinished/,
  "split brain": /Split brain/,
  remove: /so remove that one first/,
  alarm: /the alarm can be disarmed/,
  unmounted: /Mount the missing disk/,
  unreadable: /cannot be read, and may be the newest/,
  "login refused": /has refused the login, so its state is unknown/,
  stalled: /has a leader, but does not serve/,
  "no keys": /None of these hosts has keys/,
  unexamined: /may be on a host that was not examined/,
};

export const SIGNS: Readonly<Record<string, RegExp>> = {
  ...DIAGNOSES,
  "a member without data is stopped": /It is stopped first, and stays stopped/,
  "data is copied without a leader": /first copies that data\.(?!.*--keep-copy)/,
  "data is copied beside a leader": /restart --keep-copy/,
  "a quorum starts first": /the members that are down start together[^$]*starts when the others have elected/,
  "members that may be serving are spared": /is running on .*, but does not answer\. If no client/,
  "a member that is ahead is not started": /are behind these hosts/,
  "a start beside an unread member is not advised": /a start could overwrite its writes/,
  "a member with other data is stopped again": /has other data than/,
};
