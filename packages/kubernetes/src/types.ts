// Looks up messages in the generated table. A line of the table is the name of a message and its fields, such as
//
//   Secret metadata=1ObjectMeta immutable=5b data=2{}y stringData=4{}s type=3s?
//
// A field is written as `<JSON name>=<number><form><type><presence>`. The form is [] for a list, {} for a map with
// string keys, and empty otherwise. For the last part, see `Field.presence`.
// Types: s string, i integer, b bool, y bytes in base64, or the name of a message.
// A field without a name is embedded: its own fields belong to the outer object.
import { KINDS, MESSAGES } from "./types.gen.ts";

export interface Field {
  /** Empty if the field is embedded. */
  readonly name: string;
  readonly number: number;
  readonly form: "" | "[]" | "{}";
  readonly type: string;
  /**
   * Controls when the field appears in the JSON output:
   * - "": only if it is stored
   * - "?": only if it is stored and not zero
   * - "~": always; a missing field appears as null
   */
  readonly presence: "" | "?" | "~";
}

const linesOf = (table: string): Map<string, string> =>
  new Map(table.split("\n").map((line) => [line.slice(0, line.indexOf(" ")), line.slice(line.indexOf(" ") + 1)]));

const kinds = linesOf(KINDS);
const messages = linesOf(MESSAGES);
const parsed = new Map<string, readonly Field[]>();

/** Returns the protobuf message name for a Kubernetes kind; undefined if the kind is not in the table. */
export function messageOfKind(apiVersion: string, kind: string): string | undefined {
  const entry = kinds
    .get(apiVersion)
    ?.split(" ")
    .find((each) => each === kind || each.startsWith(`${kind}=`));
  return entry?.slice(entry.indexOf("=") + 1);
}

export function fieldsOfMessage(name: string): readonly Field[] {
  let fields = parsed.get(name);
  if (!fields) {
    fields = (messages.get(name) ?? "").split(" ").filter(Boolean).map(parseField);
    parsed.set(name, fields);
  }
  return fields;
}

function parseField(text: string): Field {
  const [, name, number, form, type, presence] = /^(\w*)=(\d+)(\[\]|\{\}|)(\w+)([?~]?)$/.exec(text) ?? [];
  return { name, number: Number(number), form, type, presence } as Field;
}

/** Yields the API version and the name of each kind in the table. */
export function* builtInKinds(): Generator<readonly [apiVersion: string, kind: string]> {
  for (const [apiVersion, entries] of kinds) {
    for (const entry of entries.split(" ")) if (entry !== "") yield [apiVersion, entry.replace(/=.*/, "")];
  }
}
