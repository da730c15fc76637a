import fs from "node:fs";
import { inputLimits } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import * as limits from "./limits.ts";

const UNITS: Readonly<Record<string, number>> = { KiB: 2 ** 10, MiB: 2 ** 20 };

test("docs/reference/limits.md lists the limits on the input of etcdctl", () => {
  const page = fs.readFileSync(new URL("../../../docs/reference/limits.md", import.meta.url), "utf8");
  const [section = ""] = /^## Input of etcdctl\n(?:(?!## ).*\n)*/m.exec(page) ?? [];
  const rows = [...section.matchAll(/\| ([\d,]+) ?(\w*) \| ([A-Z_]+) \|/g)];
  const written = rows.map(([, digits = "", unit = "", name]) => [
    name,
    Number(digits.replaceAll(",", "")) * (UNITS[unit] ?? 1),
  ]);
  expect(Object.fromEntries(written)).toEqual({ ...limits, ...inputLimits });
});
