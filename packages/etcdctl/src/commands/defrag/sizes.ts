// Prints the members of a defragmentation with their sizes.
import { alignColumns, humanBytes, percent } from "@etcd-ts/cli";
import type { Json } from "../../go/json.ts";
import type { Answering } from "../../maintenance/survey.ts";

interface Row {
  readonly voter: Answering;
  readonly isChosen: boolean;
}

export function sizesTable(rows: readonly Row[]): string {
  const cells = rows.map(({ voter: { endpoint, isLeader, status }, isChosen }) => {
    const free = status.dbSize - status.dbSizeInUse;
    const name = `${endpoint}${isLeader ? " (leader)" : ""}`;
    return [humanBytes(status.dbSize), humanBytes(free), percent(free, status.dbSize), isChosen ? "yes" : "no", name];
  });
  return alignColumns([["SIZE", "FREE", "SHARE", "DEFRAGMENT", "MEMBER"], ...cells]);
}

export const sizesJson = (rows: readonly Row[]): Json =>
  rows.map(({ voter: { endpoint, isLeader, status }, isChosen }) => {
    return { endpoint, isLeader, dbSize: status.dbSize, dbSizeInUse: status.dbSizeInUse, isChosen };
  });
