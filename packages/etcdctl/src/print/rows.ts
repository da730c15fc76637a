// Rows for the table format, which draws them, and for the simple format, which joins their columns with commas.
import { hexId, humanBytes } from "@etcd-ts/cli";
import type { Rows } from "@etcd-ts/cli/table";
import { AlarmTypeInfo } from "@etcd-ts/client/wire";
import { type Answers, type EndpointStatus, enumName } from "./answers.ts";

export const memberRows = ({ members }: Answers["memberList"]): Rows => ({
  header: ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"],
  rows: members.map((member) => [
    hexId(member.id),
    member.name === "" ? "unstarted" : "started",
    member.name,
    member.peerUrls.join(","),
    member.clientUrls.join(","),
    String(member.isLearner),
  ]),
});

export const healthRows = (list: Answers["endpointHealth"]): Rows => ({
  header: ["endpoint", "health", "took", "error"],
  rows: list.map(({ endpoint, health, took, error }) => [endpoint, String(health), took, error]),
  toneOf: (column, text) => (column === "health" ? (text === "true" ? "good" : "bad") : undefined),
});

/** Columns of `endpoint status`; `isNew` marks those of etcdctl 3.6. */
const statusColumns: readonly {
  readonly title: string;
  readonly text: (each: EndpointStatus) => string;
  readonly isNew?: boolean;
}[] = [
  { title: "endpoint", text: ({ endpoint }) => endpoint },
  { title: "ID", text: ({ status }) => hexId(status.header?.memberId ?? 0n) },
  { title: "version", text: ({ status }) => status.version },
  { title: "storage version", text: ({ status }) => status.storageVersion, isNew: true },
  { title: "db size", text: ({ status }) => humanBytes(status.dbSize) },
  { title: "in use", text: ({ status }) => humanBytes(status.dbSizeInUse), isNew: true },
  {
    title: "percentage not in use",
    text: ({ status }) => `${100 - Math.floor((status.dbSizeInUse * 100) / status.dbSize)}%`,
    isNew: true,
  },
  { title: "quota", text: ({ status }) => humanBytes(status.dbSizeQuota), isNew: true },
  { title: "is leader", text: ({ status }) => String(status.leader === (status.header?.memberId ?? 0n)) },
  { title: "is learner", text: ({ status }) => String(status.isLearner) },
  { title: "raft term", text: ({ status }) => String(status.raftTerm) },
  { title: "raft index", text: ({ status }) => String(status.raftIndex) },
  { title: "raft applied index", text: ({ status }) => String(status.raftAppliedIndex) },
  { title: "errors", text: ({ status }) => status.errors.join(", ") },
  {
    title: "downgrade target version",
    text: ({ status }) => status.downgradeInfo?.targetVersion ?? "",
    isNew: true,
  },
  { title: "downgrade enabled", text: ({ status }) => String(status.downgradeInfo?.enabled ?? false), isNew: true },
];

/** @param areNewShown whether to include the columns of etcdctl 3.6 */
export function statusRows(list: readonly EndpointStatus[], areNewShown: boolean): Rows {
  const columns = statusColumns.filter(({ isNew }) => areNewShown || !isNew);
  return {
    header: columns.map(({ title }) => title),
    rows: list.map((each) => columns.map(({ text }) => text(each))),
    toneOf: (column) => (column === "errors" ? "bad" : undefined),
  };
}

export const hashRows = (list: Answers["endpointHash"]): Rows => ({
  header: ["endpoint", "hash"],
  rows: list.map(({ endpoint, hash }) => [endpoint, String(hash.hash)]),
});

/** Formats an alarm as Go prints the message, including the trailing blank. */
export const alarmText = (alarm: { readonly memberId: bigint; readonly alarm: number }): string => {
  const member = alarm.memberId === 0n ? "" : `memberID:${alarm.memberId} `;
  return alarm.alarm === 0 ? member : `${member}alarm:${enumName(AlarmTypeInfo, alarm.alarm)} `;
};
