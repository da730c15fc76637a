import { expect, it } from "vitest";
import { wrapping, wrapReport } from "./wrap-report.ts";

const COMMAND = "etcdutl salvage '/a  b' --output salvaged.db";

it.each([
  ["one two three four five six", "one two three four\nfive six"],
  ["  one two three four five", "  one two three four\n  five"],
  ["# one two three four five", "# one two three four\n# five"],
  ["1. one two three four five", "1. one two three\n   four five"],
  ["Replace the data in /d? [y/N] ", "Replace the data in\n/d? [y/N] "],
  ["then run `etcdctl alarm disarm`, and wait", "then run\n`etcdctl alarm disarm`,\nand wait"],
  ["for details, run: etcdutl verify --data-dir /d", "for details, run:\netcdutl verify --data-dir /d"],
  ['then run: cmd /c "set A=b&& etcdctl version"', 'then run:\ncmd /c "set A=b&& etcdctl version"'],
  ["  move the directory away first", "  move the directory\n  away first"],
  ["start it with: etcd --name a --data-dir /d", "start it with:\netcd --name a --data-dir /d"],
])("wrapReport() wraps %j between words, and never within a command", (text, wrapped) => {
  expect(wrapReport(text, 20)).toBe(wrapped);
});

it.each([
  COMMAND,
  `   ${COMMAND}`,
  "  try: etcdutl snapshot restore s.db --replace",
  "  ETCDCTL_ENDPOINTS=http://a:1 etcdctl member list",
  '  cmd /c "set ETCDCTL_ENDPOINTS=http://a:1&& etcdctl member list"',
  "  chown -R etcd:etcd /var/lib/etcd",
  "  mv /var/lib/etcd/db.tmp /var/lib/etcd/db",
  "  mv '/etcd data/db.tmp' '/etcd data/db'",
  '  move "C:\\etcd\\db.tmp" "C:\\etcd\\db"',
  "REVISION  CURRENT KEYS  DATA",
  "\rrestoring the snapshot, 12% done",
])("wrapReport() leaves %j as it is", (line) => {
  expect(wrapReport(line, 20)).toBe(line);
});

it("wrapping() wraps at 80 columns on a wide terminal, and not at all for a pipe", () => {
  const widthsAt = (columns: number | undefined): number[] => {
    let text = "";
    const write = (piece: string | Uint8Array) => {
      text += piece;
    };
    wrapping({ write, isTerminal: columns !== undefined, columns }).write(`${"123456789 ".repeat(9)}end`);
    return text.split("\n").map(({ length }) => length);
  };
  expect([widthsAt(200), widthsAt(undefined)]).toEqual([[79, 13], [93]]);
});
