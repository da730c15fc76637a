import { type Rows, renderTable } from "@etcd-ts/cli/table";
import type { Format, PrintTarget } from "./answers.ts";
import { hashRows, healthRows, memberRows, statusRows } from "./rows.ts";

const printTable = (rows: Rows, target: PrintTarget): void => target.out(renderTable(rows, target));

export const table: Format = {
  isForPeople: true,
  memberList: (target, answer) => printTable(memberRows(answer), target),
  endpointHealth: (target, answer) => printTable(healthRows(answer), target),
  endpointStatus(target, answer) {
    // Members since 3.6 report a storage version.
    const hasNewMember = answer.some(({ status }) => status.storageVersion !== "");
    printTable(statusRows(answer, hasNewMember), target);
  },
  report: (target, { text }) => target.out(text),
  endpointHash: (target, answer) => printTable(hashRows(answer), target),
};
