// Generates the type table that etcdctl and etcdutl use to print Kubernetes objects, from the Go types of the
// Kubernetes API. Run it for a new version of Kubernetes, and commit the result:
//
//   git clone https://github.com/kubernetes/api
//   git clone https://github.com/kubernetes/apimachinery
//   node scripts/generate/generate-kubernetes.mjs api apimachinery v0.33.0 v0.34.0 v0.35.0 v0.36.0 HEAD
//
// The revisions are the supported releases, oldest first: each release removes alpha versions and fields that the
// clusters of earlier ones still store. The Go types contain information that the .proto files lack: which fields JSON
// omits if they are zero, and which are embedded. The encoded objects from the tests of the last revision become our
// test data.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { root } from "../ensure.mjs";

const module = path.join(root, "packages", "kubernetes", "src");

/** Packages whose objects are only sent, never stored. */
const NOT_STORED = /^(?:admission|apidiscovery|authentication|authorization|imagepolicy)\//;

/** Messages with a custom JSON encoding, which the decoder handles as special cases. */
const SPECIAL = new Set([
  "Duration",
  "FieldsV1",
  "IntOrString",
  "MicroTime",
  "Quantity",
  "RawExtension",
  "Strings",
  "Time",
]);

const SCALARS = { string: "s", bool: "b", int32: "i", int64: "i", "[]byte": "y" };

/**
 * Parses the types of a Go file. Returns each struct as a list of fields, and any other type as its definition text.
 * @param folder the package's path, which qualifies the names
 */
export function parseGo(text, folder) {
  const imports = Object.fromEntries(
    [...text.matchAll(/^\s*(?:import )?(\w+)? ?"(k8s\.io\/[^"]+)"$/gm)].map(([, alias, name]) => [
      alias ?? path.basename(name),
      name.replace("k8s.io/api/", "").replace("k8s.io/apimachinery/", ""),
    ]),
  );
  /** `*metav1.Time` -> `*pkg/apis/meta/v1.Time`; names of Go's own types stay. */
  const qualify = (type) =>
    type.replace(/(?:(\w+)\.)?(\b[A-Z]\w*)/g, (_all, alias, name) => `${alias ? imports[alias] : folder}.${name}`);
  const types = new Map();
  for (const [, name, definition] of text.matchAll(/^type (\w+) (struct ?\{(?:\}|[\s\S]*?^\})|[^\n{]+$)/gm)) {
    if (!definition.startsWith("struct")) {
      types.set(`${folder}.${name}`, qualify(definition.replace("=", "").trim()));
      continue;
    }
    const fields = [];
    for (const line of definition.split("\n")) {
      const field = /^\s+(?:(\w+)\s+)?([\w.*[\]]+)\s+`(.*)`/.exec(line);
      if (!field) continue;
      const tag = (key) => new RegExp(`${key}:"([^"]*)"`).exec(field[3])?.[1].split(",");
      const [json = "", ...options] = tag("json") ?? [];
      fields.push({
        json,
        type: qualify(field[2]),
        isEmbedded: field[1] === undefined && json === "",
        number: Number(tag("protobuf")?.[1] ?? 0),
        omitsEmpty: options.includes("omitempty"),
        omitsZero: options.includes("omitzero"),
      });
    }
    types.set(`${folder}.${name}`, fields);
  }
  return types;
}

/**
 * Returns the entry of a field, such as `replicas=1i`; see packages/kubernetes/src/types.ts.
 * @param use returns the name of a message, by its Go type
 */
function entryOf({ json, type, isEmbedded, number, omitsEmpty, omitsZero, isMissingSomewhere }, types, use) {
  let rest = type;
  let isNullable = false;
  let form = "";
  for (;;) {
    const declared = types.get(rest);
    if (typeof declared === "string") {
      // A named list is a message with the field `items`, so that it can be a value of a map.
      if (declared === "[]string") rest = "pkg.Strings";
      else rest = declared;
    } else if (rest.startsWith("*")) {
      isNullable = true;
      rest = rest.slice(1);
    } else if (rest.startsWith("[]") && rest !== "[]byte") {
      isNullable = true;
      form = "[]";
      rest = rest.slice(2);
    } else if (rest.startsWith("map[")) {
      isNullable = true;
      form = "{}";
      rest = rest.slice(rest.indexOf("]") + 1);
    } else break;
  }
  const base = SCALARS[rest] ?? use(rest);
  const isStruct = !isNullable && SCALARS[rest] === undefined;
  const canBeNull = isNullable || rest === "[]byte";
  const omits = omitsZero || (omitsEmpty && !isStruct);
  // A release that does not know a field refuses it, even if it is null.
  const presence = omits ? (isNullable ? "" : "?") : canBeNull && !isMissingSomewhere ? "~" : "";
  return `${isEmbedded ? "" : json}=${number}${form}${base}${presence}`;
}

/**
 * Merges the types of several releases, oldest first. The result has every type and field of any release; the newest
 * one defines a field number.
 * @param onConflict called if two releases use one number for different fields
 */
export function mergeReleases(releases, onConflict) {
  const merged = new Map();
  for (const types of releases) {
    for (const [name, fields] of types) {
      const earlier = merged.get(name);
      if (!Array.isArray(fields) || !Array.isArray(earlier)) {
        merged.set(name, fields);
        continue;
      }
      const find = (list, { number }) => list.find((field) => field.number === number);
      const current = fields.map((field) => {
        const before = find(earlier, field);
        if (before && field.number > 0 && before.json !== field.json) onConflict(name, before, field);
        return { ...field, isMissingSomewhere: !before || before.isMissingSomewhere };
      });
      const removed = earlier.filter((field) => !find(fields, field));
      merged.set(name, [...current, ...removed.map((field) => ({ ...field, isMissingSomewhere: true }))]);
    }
  }
  return merged;
}

/** Gives messages with the same fields the same name; returns the lines of the table. */
export function tableOf(types, groupOf) {
  const kinds = [];
  for (const [name, fields] of types) {
    if (!Array.isArray(fields) || NOT_STORED.test(name)) continue;
    const has = (type) => fields.some((field) => field.type === `pkg/apis/meta/v1.${type}`);
    const [folder, kind] = splitName(name);
    const group = groupOf(folder);
    if (group === undefined || !has("TypeMeta") || !has("ObjectMeta")) continue;
    kinds.push({ name, kind, apiVersion: `${group === "" ? "" : `${group}/`}${path.basename(folder)}` });
  }
  const reached = new Map();
  const reach = (name) => {
    const special = splitName(name)[1];
    if (SPECIAL.has(special) && !/^[a-z]+\/v/.test(name)) return special;
    if (!Array.isArray(types.get(name))) throw new Error(`unknown type ${name}`);
    if (!reached.has(name)) {
      const fields = types.get(name).filter(({ number }) => number > 0);
      reached.set(name, fields);
      for (const field of fields) entryOf(field, types, reach);
    }
    return name;
  };
  for (const { name } of kinds) reach(name);
  // Partition refinement: start with one class and split it until all messages in a class have the same fields.
  let classes = new Map([...reached.keys()].map((name) => [name, 0]));
  for (let count = 1; ;) {
    const numbers = new Map();
    const next = new Map();
    for (const [name, fields] of reached) {
      const key = fields.map((f) => entryOf(f, types, (type) => classes.get(type) ?? reach(type))).join(" ");
      if (!numbers.has(key)) numbers.set(key, numbers.size);
      next.set(name, numbers.get(key));
    }
    classes = next;
    if (numbers.size === count) break;
    count = numbers.size;
  }
  const nameOf = new Map();
  const taken = new Map();
  for (const name of [...reached.keys()].sort(byNamingPriority)) {
    const number = classes.get(name);
    if (nameOf.has(number)) continue;
    const short = splitName(name)[1];
    const used = taken.get(short) ?? 0;
    taken.set(short, used + 1);
    nameOf.set(number, used === 0 ? short : `${short}_${used + 1}`);
  }
  const final = (type) => nameOf.get(classes.get(type)) ?? reach(type);
  const messages = new Map();
  for (const [name, fields] of reached) {
    messages.set(final(name), fields.map((field) => entryOf(field, types, final)).join(" "));
  }
  const versions = new Map();
  for (const { name, kind, apiVersion } of kinds) {
    const message = final(name);
    const entry = message === kind ? kind : `${kind}=${message}`;
    versions.set(apiVersion, [...(versions.get(apiVersion) ?? []), entry]);
  }
  const lines = (map) => [...map].map(([name, text]) => `${name} ${text}`.trimEnd()).sort();
  return {
    kinds: lines(new Map([...versions].map(([name, list]) => [name, list.sort().join(" ")]))),
    messages: lines(messages),
  };
}

const splitName = (name) => [name.slice(0, name.lastIndexOf(".")), name.slice(name.lastIndexOf(".") + 1)];

/** Sorts stable versions first, and core first among them. Equal messages all take the name of the first one. */
function byNamingPriority(a, b) {
  const rank = (name) => `${/\/v\d+\./.test(name) ? 0 : 1}${name.startsWith("core/") ? 0 : 1}${name}`;
  return rank(a) < rank(b) ? -1 : 1;
}

/** Writes the files of a revision that match the patterns into a new folder, and returns the folder. */
function extract(repository, revision, scratch, ...patterns) {
  const folder = fs.mkdtempSync(path.join(scratch, "revision-"));
  const input = execFileSync("git", ["-C", repository, "archive", revision, "--", ...patterns], { maxBuffer: 2 ** 30 });
  execFileSync("tar", ["-x", "-C", folder], { input });
  return folder;
}

/** Returns the types of one release, and adds the API group of each package to `groups`. */
function readRelease(api, apimachinery, groups) {
  const types = new Map();
  const read = (base, folder) => {
    for (const file of fs.readdirSync(path.join(base, folder))) {
      if (!file.endsWith(".go") || /_test\.go$|generated/.test(file)) continue;
      const text = fs.readFileSync(path.join(base, folder, file), "utf8");
      for (const [name, fields] of parseGo(text, folder)) types.set(name, fields);
      const group = /^const GroupName = "(.*)"$/m.exec(text);
      if (group) groups.set(folder, group[1]);
    }
  };
  read(apimachinery, "pkg/apis/meta/v1");
  read(apimachinery, "pkg/types");
  for (const group of fs.readdirSync(api).sort()) {
    if (!fs.statSync(path.join(api, group)).isDirectory()) continue;
    for (const version of fs.readdirSync(path.join(api, group))) {
      if (fs.existsSync(path.join(api, group, version, "types.go"))) read(api, `${group}/${version}`);
    }
  }
  return types;
}

function generate(api, apimachinery, revisions, scratch) {
  const groups = new Map();
  const releases = revisions.map((revision) =>
    readRelease(
      extract(api, revision, scratch, ":(glob)*/*/*.go", ":(exclude)*generated*"),
      extract(apimachinery, revision, scratch, "pkg/apis/meta/v1", "pkg/types"),
      groups,
    ),
  );
  const types = mergeReleases(releases, (name, before, after) =>
    process.stderr.write(`${name}: field ${after.number} was ${before.json} and is ${after.json}\n`),
  );
  const table = tableOf(types, (folder) => groups.get(folder));
  return { ...table, samples: testData(extract(api, revisions.at(-1), scratch, "testdata/HEAD"), table.kinds) };
}

/** Returns a line for each stable kind that Kubernetes has encoded for its tests: its name, protobuf and YAML. */
function testData(api, kinds) {
  const folder = path.join(api, "testdata", "HEAD");
  return fs
    .readdirSync(folder)
    .filter((file) => /\.v\d+\.\w+\.pb$/.test(file))
    .map((file) => {
      const value = fs.readFileSync(path.join(folder, file)).toString("base64");
      const yaml = fs.readFileSync(path.join(folder, file.replace(/pb$/, "yaml")), "utf8");
      return { name: file.slice(0, -3), value, yaml };
    })
    .filter(({ yaml }) => {
      const [, apiVersion] = /^apiVersion: (.*)$/m.exec(yaml) ?? [];
      const [, kind] = /^kind: (.*)$/m.exec(yaml) ?? [];
      return kinds.some((line) => line.startsWith(`${apiVersion} `) && line.split(/[ =]/).includes(kind));
    })
    .map((object) => `${JSON.stringify(object)}\n`)
    .join("");
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [api, apimachinery, ...revisions] = process.argv.slice(2);
  if (revisions.length === 0) throw new Error("usage: generate-kubernetes.mjs API APIMACHINERY REVISION...");
  const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "generate-kubernetes-"));
  process.on("exit", () => fs.rmSync(scratch, { recursive: true }));
  const { kinds, messages, samples } = generate(api, apimachinery, revisions, scratch);
  const text = `// Generated by scripts/generate/generate-kubernetes.mjs from k8s.io/api and k8s.io/apimachinery (Apache License 2.0).
// Do not edit. types.ts explains the format.

/** The kinds of each API version, with the name of their message if it differs. */
export const KINDS = \`
${kinds.join("\n")}
\`;

/** The fields of each message. */
export const MESSAGES = \`
${messages.join("\n")}
\`;
`;
  fs.writeFileSync(path.join(module, "types.gen.ts"), text);
  fs.mkdirSync(path.join(module, "testdata"), { recursive: true });
  fs.writeFileSync(path.join(module, "testdata", "objects.jsonl.gz"), gzipSync(samples, { level: 9 }));
  process.stdout.write(`${messages.length} messages\n`);
}
