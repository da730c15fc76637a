import fs from "node:fs";
import { CRL_FILE_BYTES_MAX, PEM_FILE_BYTES_MAX } from "@etcd-ts/client/net";
import { CONFIG_NESTING_MAX, CONFIG_VALUES_MAX } from "@etcd-ts/formats/yaml";
import { expect, test } from "vitest";
import * as auth from "./auth/limits.ts";
import { flagSpecs } from "./config/index.ts";
import * as config from "./config/limits.ts";
import * as etcdserver from "./etcdserver/limits.ts";
import * as lease from "./lease/limits.ts";
import * as mvcc from "./mvcc/limits.ts";
import * as proxy from "./proxy/grpc/limits.ts";
import * as http2 from "./rpc/http2/limits.ts";
import * as rpc from "./rpc/limits.ts";
import * as transport from "./transport/limits.ts";

const constants: Readonly<Record<string, unknown>> = {
  CONFIG_NESTING_MAX,
  CONFIG_VALUES_MAX,
  CRL_FILE_BYTES_MAX,
  PEM_FILE_BYTES_MAX,
  ...auth,
  ...config,
  ...etcdserver,
  ...lease,
  ...mvcc,
  ...proxy,
  ...http2,
  ...rpc,
  ...transport,
};

/** Effective values of flags whose default is a placeholder. */
const STANDS_FOR: Readonly<Record<string, number>> = { "quota-backend-bytes": etcdserver.DEFAULT_QUOTA_BYTES };

function valueSetBy(setBy: string): unknown {
  if (!setBy.startsWith("`--")) return constants[setBy];
  const name = setBy.slice(3, -1);
  const text = flagSpecs.find((spec) => spec.name === name)?.default;
  return STANDS_FOR[name] ?? (text !== undefined && /^\d+$/.test(text) ? Number(text) : text?.replace(/s$/, " s"));
}

/** Formats a value in the unit that its name ends with. */
function shown(value: unknown, name: string): string {
  if (typeof value !== "number") return String(value);
  const units = /(_BYTES|_BYTES_MAX|-bytes`)$/.test(name) ? { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 } : undefined;
  for (const [unit, size] of Object.entries(units ?? (name.endsWith("_MS") ? { min: 60_000, s: 1000, ms: 1 } : {}))) {
    if (value >= size) return `${value / size} ${unit}`;
  }
  return value.toLocaleString("en-US");
}

test("docs/reference/limits.md lists the values in the code", () => {
  // etcdctl and etcdutl have tests for their own sections.
  const page = fs
    .readFileSync(new URL("../../../docs/reference/limits.md", import.meta.url), "utf8")
    .replace(/^## (?:Files of etcdutl|Input of etcdctl)\n(?:(?!## ).*\n)*/gm, "");
  const rows = [...page.matchAll(/^\| [^|]+ \| ([^|]+) \| (`--[a-z-]+`|[A-Z][A-Z0-9_]+) \|/gm)];
  const written = rows.map(([, value, setBy]) => `${setBy}: ${value}`);
  expect(written).toEqual(rows.map(([, , setBy = ""]) => `${setBy}: ${shown(valueSetBy(setBy), setBy)}`));
  expect(rows.length).toBe(page.match(/^\| (?!limit )/gm)?.length);
});
