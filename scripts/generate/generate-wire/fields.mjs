// Describes the fields of messages: their names and types in TypeScript, and how they are written.
import fs from "node:fs";
import protobuf from "protobufjs";

/** Enum values without separators between their words in the .proto file. */
const ENUM_WORDS = { NOPUT: "NoPut", NODELETE: "NoDelete", NOSPACE: "NoSpace", READWRITE: "ReadWrite" };

export const pascal = (name) => name.charAt(0).toUpperCase() + name.slice(1);
const capitalized = (word) => word.charAt(0).toUpperCase() + word.slice(1).toLowerCase();

/** `range_end` -> `rangeEnd`, `peerURLs` -> `peerUrls`, `member_ID` -> `memberId`, `TTL` -> `ttl`. */
export function camel(name) {
  const [first, ...rest] = name.match(/[A-Z]+s?(?![a-z])|[A-Z][a-z0-9]*|[a-z0-9]+/g);
  return first.toLowerCase() + rest.map(capitalized).join("");
}

export const enumKey = (name) =>
  ENUM_WORDS[name] ?? (/^[A-Z_0-9]+$/.test(name) ? name.split("_").map(capitalized).join("") : name);

/** Returns the name of a message or enum in TypeScript. */
export const tsName = (type) =>
  type instanceof protobuf.Enum && type.name === "Type" ? `${type.parent.name}Type` : pascal(type.name);

/** Returns the name of a message or enum in protobuf. */
export const typeName = (type) => type.fullName.replace(/^\./, "");

const proto2Files = new Map();

function isProto2(field) {
  const file = field.filename ?? field.parent.filename;
  if (!proto2Files.has(file)) proto2Files.set(file, fs.readFileSync(file, "utf8").includes('syntax = "proto2"'));
  return proto2Files.get(file);
}

export function describe(field) {
  const options = field.options ?? {};
  const enumType = field.resolvedType instanceof protobuf.Enum ? field.resolvedType : undefined;
  const message = field.resolvedType instanceof protobuf.Type ? field.resolvedType : undefined;
  const alwaysWritten = options["(etcdts.always_written)"];
  return {
    name: field.name,
    key: camel(field.name),
    number: field.id,
    /** protoc's JSON name: each underscore is removed and the next letter capitalized. */
    json: field.name.replace(/_(.)/g, (_all, c) => c.toUpperCase()),
    enumType,
    message,
    scalar: message || enumType ? undefined : field.type,
    isBigint: (field.type === "int64" || field.type === "uint64") && options.jstype !== "JS_NUMBER",
    repeated: field.repeated,
    packed: field.repeated && !message && field.type !== "string" && field.type !== "bytes" && !isProto2(field),
    always: alwaysWritten === true,
    emptyIsAbsent: options["(etcdts.empty_is_absent)"] === true,
    /** Key of the oneof to which the field belongs. */
    oneof: field.partOf ? camel(field.partOf.name) : undefined,
    // proto2 fields without the option distinguish absent from zero; with `= false` they behave like proto3 fields.
    presence: !field.repeated && !field.partOf && !message && isProto2(field) && alwaysWritten === undefined,
    comment: field.comment,
  };
}

export const wireType = (f) => (f.message || f.scalar === "string" || f.scalar === "bytes" ? 2 : 0);
export const tagOf = (f, wire = wireType(f)) => f.number * 8 + wire;

export function elementType(f) {
  if (f.message || f.enumType) return tsName(f.message ?? f.enumType);
  if (f.scalar === "bytes") return "Uint8Array";
  if (f.scalar === "string") return "string";
  if (f.scalar === "bool") return "boolean";
  return f.isBigint ? "bigint" : "number";
}

/** A message that is always written is never undefined, unless an empty one counts as absent. */
export const isOptional = (f) => (f.message && !f.repeated && (!f.always || f.emptyIsAbsent)) || f.presence;

export function fieldType(f) {
  if (f.repeated) return `${elementType(f)}[]`;
  return isOptional(f) ? `${elementType(f)} | undefined` : elementType(f);
}

/** Returns the value of a field that was not set. */
export function zero(f) {
  if (f.repeated) return "[]";
  if (isOptional(f)) return "undefined";
  if (f.message) return `${tsName(f.message)}.create()`;
  if (f.enumType) return "0";
  if (f.scalar === "bytes") return "EMPTY_BYTES";
  if (f.scalar === "string") return '""';
  if (f.scalar === "bool") return "false";
  return f.isBigint ? "0n" : "0";
}

/** Returns the method of the runtime's Reader for a scalar. */
export function readMethod(f) {
  if (f.enumType) return "int32";
  return f.isBigint ? `${f.scalar}n` : f.scalar;
}

/** Returns the method of the runtime's Writer for a scalar. */
export const writeMethod = (f) => readMethod(f).replace("uint64n", "int64n");

export function docComment(text, indent = "") {
  const lines = (text ?? "")
    .trim()
    .split("\n")
    .map((line) => line.trim());
  if (lines[0] === "") return "";
  if (lines.length === 1) return `${indent}/** ${lines[0]} */\n`;
  return `${indent}/**\n${lines.map((line) => `${indent} * ${line}`.trimEnd()).join("\n")}\n${indent} */\n`;
}
