// Tests every flag in all its forms, the generated documentation, and the completeness of the table of flags.
import fs from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { flagDocsText } from "./flag-docs.ts";
import { envName, type FlagSpec, flagSpecs, flagsAndAliases } from "./flags.ts";
import { applyEnvironment, FlagSet, type FlagValue, flagsFromFile, parseArguments } from "./parse.ts";
import theirs from "./testdata/etcd-flags.json" with { type: "json" };

it("docs/reference/flags.md matches the table of flags", () => {
  const file = fileURLToPath(new URL("../../../../docs/reference/flags.md", import.meta.url));
  if (process.env["UPDATE_GOLDEN"]) fs.writeFileSync(file, flagDocsText());
  expect(fs.readFileSync(file, "utf8")).toBe(flagDocsText());
});

describe("the table of flags", () => {
  it("contains every flag of etcd with its variable and config file key", () => {
    expect(theirs.length).toBeGreaterThan(100);
    const ours = flagSpecs
      .filter(({ kind, since }) => kind !== "ignored" && since === undefined)
      .map(({ name, fileKey }) => ({ name, variable: envName(name), fileKey: fileKey === undefined ? name : fileKey }));
    const byName = (a: { name?: string | undefined }, b: { name?: string | undefined }) =>
      String(a.name) < String(b.name) ? -1 : 1;
    // etcd cannot read the revocation lists from a config file.
    const expected = theirs.map((each) => (each.name.endsWith("-crl-file") ? { ...each, fileKey: each.name } : each));
    expect(ours.sort(byName)).toEqual(expected.sort(byName));
  });
});

/** A value other than the default: its text on the command line, its form in a config file, and the parsed value. */
function sampleOf({ kind, default: fallback, choices }: FlagSpec): { text: string; inFile: unknown; value: FlagValue } {
  const url = "http://127.0.0.1:12345";
  switch (kind) {
    case "bool":
      return { text: String(fallback !== "true"), inFile: fallback !== "true", value: fallback !== "true" };
    case "int":
    case "int64":
    case "uint":
    case "uint32":
    case "uint64":
      return { text: "77", inFile: 77, value: 77 };
    case "duration":
      return { text: "1m7s", inFile: 67_000_000_000, value: 67_000 };
    case "urls":
    case "cors":
      return { text: url, inFile: url, value: [url] };
    case "strings":
    case "uniqueStrings":
      return { text: "a,b", inFile: ["a", "b"], value: ["a", "b"] };
    case "gates":
      return { text: "AllAlpha=1", inFile: "AllAlpha=1", value: ["AllAlpha=true"] };
    case "enum": {
      const other = choices?.find((choice) => choice !== fallback) ?? "";
      return { text: other, inFile: other, value: other };
    }
    default:
      return { text: "sample", inFile: "sample", value: "sample" };
  }
}

function takenBy(flags: FlagSet, { name, kind }: FlagSpec): FlagValue {
  switch (kind) {
    case "bool":
      return flags.bool(name);
    case "string":
    case "enum":
      return flags.text(name);
    case "urls":
    case "cors":
    case "strings":
    case "uniqueStrings":
    case "gates":
      return flags.list(name);
    default:
      return flags.number(name);
  }
}

describe("each flag is accepted", () => {
  const real = flagsAndAliases.filter(({ kind }) => kind !== "ignored");

  it.each(real.map((spec) => [spec.name, spec] as const))("--%s on the command line", (name, spec) => {
    const { text, value } = sampleOf(spec);
    const forms = [[`--${name}=${text}`], [`-${name}=${text}`], ...(spec.kind === "bool" ? [] : [[`--${name}`, text]])];
    for (const args of forms) {
      const { flags, rest } = parseArguments(args);
      expect([takenBy(flags, spec), flags.isSet(name), rest]).toEqual([value, true, []]);
    }
  });

  it.each(real.filter(({ name }) => name !== "version").map((spec) => [envName(spec.name), spec] as const))(
    "%s as a variable",
    (variable, spec) => {
      const { text, value } = sampleOf(spec);
      const flags = new FlagSet();
      const messages: string[] = [];
      applyEnvironment(flags, { [variable]: text }, (_level, message) => messages.push(message));
      expect(messages).toEqual(["recognized and used environment variable"]);
      expect(takenBy(flags, spec)).toEqual(value);
    },
  );

  it.each(real.filter(({ fileKey }) => fileKey !== null).map((spec) => [spec.fileKey ?? spec.name, spec] as const))(
    "%s in a file",
    (key, spec) => {
      const sample = sampleOf(spec);
      // A config file gives host-whitelist as a string, unlike the other string lists.
      const inFile = spec.name === "host-whitelist" ? sample.text : sample.inFile;
      const content = key.split(".").reduceRight((inner: unknown, step) => ({ [step]: inner }), inFile);
      expect(takenBy(flagsFromFile(content), spec)).toEqual(sample.value);
    },
  );

  it.each(real.filter(({ fileKey }) => fileKey === null).map((spec) => [spec.name, spec] as const))(
    "%s has no config file key and is ignored there",
    (name, spec) => {
      const flags = flagsFromFile({ [name]: sampleOf(spec).inFile });
      expect([takenBy(flags, spec), flags.isSet(name)]).toEqual([takenBy(new FlagSet(), spec), false]);
    },
  );

  it("obsolete flags are ignored in any form, without a message", () => {
    for (const { name, kind } of flagSpecs) {
      if (kind === "ignored") expect(parseArguments([`--${name}`, `--${name}=x`]).rest).toEqual([]);
    }
  });
});
