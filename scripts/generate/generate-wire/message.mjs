// Generates the code of a message: its type, the functions that write and read it, and its codec.
import {
  describe,
  docComment,
  elementType,
  fieldType,
  isOptional,
  pascal,
  readMethod,
  tagOf,
  tsName,
  typeName,
  wireType,
  writeMethod,
  zero,
} from "./fields.mjs";

const indented = (lines) => lines.map((line) => `  ${line}`);
const block = (head, lines, end = "}") => [`${head} {`, ...indented(lines), end];
const text = (lines) => `${lines.join("\n")}\n`;

/**
 * Returns the declarations of a message. Some of them may duplicate declarations returned for other messages.
 * @param isLocal whether a message is generated into the same file, so that its functions can be called directly
 */
export function messageCode(type, { isRecursive, isLocal }) {
  const message = { type, name: tsName(type), fields: type.fieldsArray.map(describe), isRecursive, isLocal };
  message.properties = propertiesOf(message.fields);
  return [
    interfaceCode(message),
    writeFunction(message),
    readFunction(message),
    ...message.fields.flatMap((f) => (f.emptyIsAbsent && isLocal(f.message) ? emptyTests(f.message) : [])),
    ...message.properties.flatMap(({ key, choices }) => (choices ? createChoice(message.name, key, choices) : [])),
    codec(message),
  ];
}

/** Returns the properties of the TypeScript object: one per plain field, and one per oneof with its `choices`. */
function propertiesOf(fields) {
  const properties = new Map();
  for (const field of fields) {
    const { oneof, key } = field;
    if (oneof === undefined) properties.set(key, { key, field });
    else properties.set(oneof, { key: oneof, choices: [...(properties.get(oneof)?.choices ?? []), field] });
  }
  return [...properties.values()];
}

function interfaceCode({ type, name, properties }) {
  const comment = docComment(type.comment ?? `\`${typeName(type)}\``);
  if (properties.length === 0) return `${comment}export type ${name} = Record<never, never>;\n`;
  const members = properties.map(({ key, field, choices }) => {
    if (field) return `${docComment(field.comment, "  ")}  ${key}: ${fieldType(field)};\n`;
    const kinds = choices.map((f) => `    | { kind: "${f.key}"; value: ${elementType(f)} }\n`);
    return `  ${key}:\n${kinds.join("")}    | undefined;\n`;
  });
  return `${comment}export interface ${name} {\n${members.join("")}}\n`;
}

// --------------------------------------------------------------------------------------------------------------------
// Writing

/** A message is written backwards, from the highest field number, so that each length is known when it is written. */
function writeFunction({ name, fields, properties, isLocal }) {
  const numbersOf = ({ field, choices = [field] }) => choices.map(({ number }) => number);
  for (const property of properties) {
    const numbers = numbersOf(property);
    const isBetween = ({ number }) => number > Math.min(...numbers) && number < Math.max(...numbers);
    if (fields.some((f) => isBetween(f) && f.oneof !== property.key)) {
      throw new Error(`${name}: oneof ${property.key} is mixed with other fields`);
    }
  }
  const lines = properties
    .toSorted((a, b) => Math.max(...numbersOf(b)) - Math.max(...numbersOf(a)))
    .flatMap(({ key, field, choices }) => (field ? writeField(field, isLocal) : writeChoice(key, choices, isLocal)));
  if (lines.some((line) => line.includes("at = w.size();"))) lines.unshift("let at = 0;");
  const unused = fields.length === 0 ? "_" : "";
  return text(block(`function write${name}(${unused}w: Writer, ${unused}m: Init<${name}>): void`, lines));
}

function writeTag(f, wire) {
  const tag = tagOf(f, wire);
  return tag < 0x80 ? `w.byte(${tag});` : `w.varint(${tag});`;
}

function writeValue(f, value, isLocal) {
  if (!f.message) return [`w.${writeMethod(f)}(${value});`, writeTag(f)];
  const write = isLocal(f.message) ? `write${tsName(f.message)}` : `${tsName(f.message)}.write`;
  return ["at = w.size();", `${write}(w, ${value});`, "w.varint(w.size() - at);", writeTag(f)];
}

function writeChoice(key, choices, isLocal) {
  const local = `${key}Choice`;
  const cases = choices.flatMap((f) =>
    block(`case "${f.key}":`, [...writeValue(f, `${local}.value`, isLocal), "break;"]),
  );
  return [
    `const ${local} = m.${key};`,
    ...block(`if (${local} !== undefined)`, block(`switch (${local}.kind)`, cases)),
  ];
}

function writeField(f, isLocal) {
  const { key } = f;
  if (f.always && !f.repeated) {
    const fallback = f.message ? "{}" : zero({ ...f, presence: false });
    return writeValue(f, `m.${key} ?? ${fallback}`, isLocal);
  }
  return [
    `const ${key} = m.${key};`,
    ...block(`if (${isWritten(f)})`, f.repeated ? writeList(f, isLocal) : writeValue(f, key, isLocal)),
  ];
}

function isWritten(f) {
  if (f.scalar === "bool" && !f.repeated && !f.presence) return `${f.key} === true`;
  const isSet = `${f.key} !== undefined`;
  if (f.repeated || (f.scalar === "bytes" && !f.presence)) return `${isSet} && ${f.key}.length > 0`;
  return f.message || f.presence ? isSet : `${isSet} && ${f.key} !== ${zero(f)}`;
}

function writeList(f, isLocal) {
  const element = `${f.key}[i] as ${f.message ? `Init<${elementType(f)}>` : elementType(f)}`;
  const loop = `for (let i = ${f.key}.length - 1; i >= 0; i--)`;
  if (!f.packed) return block(loop, writeValue(f, element, isLocal));
  const values = block(loop, [`w.${writeMethod(f)}(${element});`]);
  return ["at = w.size();", ...values, "w.varint(w.size() - at);", writeTag(f, 2)];
}

// --------------------------------------------------------------------------------------------------------------------
// Reading

function readFunction({ type, name, fields, properties, isRecursive, isLocal }) {
  const inOrder = fields.toSorted((a, b) => a.number - b.number);
  const unknown = `r.unexpected(tag, ${knownTest(inOrder.map((f) => f.number))}, "${typeName(type)}");`;
  const cases = [...inOrder.flatMap((f) => readCases(f, isLocal)), "default:", `  ${unknown}`];
  const results = properties.map(({ key, field }) => (field ? result(field) : key));
  return text(
    block(`function read${name}(r: Reader, end: number): ${name}`, [
      ...properties.map(({ key, field }) => (field ? declaration(field) : `let ${key}: ${name}["${key}"];`)),
      ...(isRecursive ? ["r.deeper();"] : []),
      ...block("while (r.pos < end)", ["const tag = r.tag();", ...block("switch (tag)", cases)]),
      "r.done(end);",
      ...(isRecursive ? ["r.depth--;"] : []),
      ...returnObject(results),
    ]),
  );
}

function returnObject(properties) {
  if (properties.length === 0) return ["return {};"];
  const short = `return { ${properties.join(", ")} };`;
  const lines = properties.map((each) => `${each},`);
  return short.length <= 116 ? [short] : block("return", lines, "};");
}

function declaration(f) {
  if (f.repeated) return `const ${f.key}: ${elementType(f)}[] = [];`;
  if (f.message || isOptional(f)) return `let ${f.key}: ${elementType(f)} | undefined;`;
  return `let ${f.key}${f.scalar === "bytes" ? ": Uint8Array" : ""} = ${zero(f)};`;
}

function readCases(f, isLocal) {
  const { key, message } = f;
  const name = message && tsName(message);
  const read = !message
    ? `r.${readMethod(f)}()`
    : isLocal(message)
      ? `read${name}(r, r.end())`
      : `${name}.read(r, r.end())`;
  const assignment = f.oneof
    ? `${f.oneof} = { kind: "${key}", value: ${read} };`
    : f.repeated
      ? `${key}.push(${read});`
      : message
        ? `${key} = ${key} === undefined ? ${read} : readAgain(${name}, ${key}, r, r.end());`
        : `${key} = ${read};`;
  const lines = [`case ${tagOf(f)}:`, `  ${assignment}`, "  break;"];
  if (!f.repeated || wireType(f) !== 0) return lines;
  // Readers accept both packed and unpacked encoding.
  const packed = ["const stop = r.end();", `while (r.pos < stop) ${key}.push(${read});`, "r.done(stop);", "break;"];
  return [...lines, ...block(`case ${tagOf(f, 2)}:`, packed)];
}

/** Returns the code for one property of the decoded object. */
function result(f) {
  if (!f.message || f.repeated || !f.always) return f.key;
  const name = tsName(f.message);
  return f.emptyIsAbsent
    ? `${f.key}: ${f.key} === undefined || isEmpty${name}(${f.key}) ? undefined : ${f.key}`
    : `${f.key}: ${f.key} ?? ${name}.create()`;
}

/** Returns a condition that is true for the tags of these field numbers, which must be sorted. */
function knownTest(numbers) {
  const runs = [];
  for (const n of numbers) {
    const last = runs.at(-1);
    if (last?.[1] === n - 1) last[1] = n;
    else runs.push([n, n]);
  }
  const tests = runs.map(([a, b]) => (a === b ? `tag >>> 3 === ${a}` : `(tag >= ${a * 8} && tag < ${(b + 1) * 8})`));
  return tests.join(" || ") || "false";
}

/** Returns functions that detect an empty message, which old proto2 encoders write for an absent one. */
function emptyTests(type) {
  const inner = [];
  const conditions = type.fieldsArray.map(describe).map((f) => {
    if (f.repeated) return `m.${f.key}.length === 0`;
    if (!f.message || isOptional(f)) return `m.${f.key} === ${zero(f)}`;
    inner.push(...emptyTests(f.message));
    return `isEmpty${tsName(f.message)}(m.${f.key})`;
  });
  const name = tsName(type);
  const test = `  return (\n    ${conditions.join(" &&\n    ")}\n  );\n`;
  return [...inner, `function isEmpty${name}(m: ${name}): boolean {\n${test}}\n`];
}

// --------------------------------------------------------------------------------------------------------------------
// Creating

function codec({ type, name, fields, properties }) {
  const created = properties.map(({ key, field }) => {
    return `${key}: ${field ? createField(field) : `create${name}${pascal(key)}(init.${key})`},`;
  });
  return text([
    `/** Makes, writes and reads {@link ${name}}. */`,
    ...block(
      `export const ${name}: Codec<${name}> =`,
      [
        `typeName: "${typeName(type)}",`,
        ...(fields.length === 0 ? ["fields: [],"] : ["fields: [", ...indented(fields.map(descriptor)), "],"]),
        ...(created.length === 0
          ? ["create: () => ({}),"]
          : [`create: (init: Init<${name}> = {}): ${name} => ({`, ...indented(created), "}),"]),
        `encode: (init: Init<${name}>): Uint8Array => encodeWith(${name}, init),`,
        `decode: (bytes: Uint8Array): ${name} => decodeWith(${name}, bytes),`,
        `write: write${name},`,
        `read: read${name},`,
      ],
      "};",
    ),
  ]);
}

function descriptor(f) {
  const parts = {
    name: `"${f.name}"`,
    jsonName: `"${f.json}"`,
    key: `"${f.key}"`,
    number: f.number,
    type: `"${f.message ? "message" : f.enumType ? "enum" : f.scalar}"`,
    isBigint: f.isBigint,
    isRepeated: f.repeated,
    hasPresence: f.presence,
    oneof: f.oneof && `"${f.oneof}"`,
    enum: f.enumType && `${tsName(f.enumType)}Info`,
    message: f.message && `() => ${tsName(f.message)} as Codec<unknown>`,
  };
  return `{ ${Object.entries(parts)
    .map(([name, value]) => `${name}: ${value}`)
    .join(", ")} },`;
}

function createField(f) {
  const given = `init.${f.key}`;
  const create = f.message && `${tsName(f.message)}.create`;
  if (f.repeated) return create ? `${given}?.map((each) => ${create}(each)) ?? []` : `${given} ? [...${given}] : []`;
  if (create) return isOptional(f) ? `${given} === undefined ? undefined : ${create}(${given})` : `${create}(${given})`;
  return f.presence ? given : `${given} ?? ${zero(f)}`;
}

/** Returns the function that creates the value of a oneof. Either all choices are messages, or none is. */
function createChoice(name, key, choices) {
  const head = `function create${name}${pascal(key)}(init: Init<${name}>["${key}"]): ${name}["${key}"]`;
  if (choices.every((f) => !f.message)) {
    return text(block(head, [`return init === undefined ? undefined : ({ ...init } as ${name}["${key}"]);`]));
  }
  const cases = choices.flatMap((f) => [
    `case "${f.key}":`,
    `  return { kind: "${f.key}", value: ${tsName(f.message)}.create(init.value) };`,
  ]);
  return text(block(head, block("switch (init?.kind)", [...cases, "default:", "  return undefined;"])));
}
