// The table format.
import { type Rows, renderTable } from "@etcd-ts/cli/table";
import type { Format, PrintTarget } from "./answers.ts";
import { hashRows, healthRows, memberRows, statusRows } from "./rows.ts";

const drawn = (rows: Rows, target: PrintTarget): void => target.out(renderTable(rows, target));

export const table: Format = {
  memberList: (target, answer) => drawn(memberRows(answer), target),
  endpointHealth: (target, answer) => drawn(healthRows(answer), target),
  endpointStatus(target, answer) {
    // Members since 3.6 report a storage version.
    const hasNewMember = answer.some(({ status }) => status.storageVersion !== "");
    drawn(statusRows(answer, hasNewMember), target);
  },
  endpointHash: (target, answer) => drawn(hashRows(answer), target),
};
