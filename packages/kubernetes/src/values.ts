// The JSON values that objects are decoded to, from each of the stored formats.
export type KubernetesJson = null | boolean | number | bigint | string | readonly KubernetesJson[] | KubernetesObject;

export interface KubernetesObject {
  readonly [name: string]: KubernetesJson;
}

export const isObject = (value: KubernetesJson | undefined): value is KubernetesObject =>
  typeof value === "object" && value !== null && !Array.isArray(value);

export const startsWith = (value: Uint8Array, prefix: Uint8Array): boolean =>
  prefix.every((byte, i) => value[i] === byte);

export const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();

/** Returns an integer as a number if that loses no digit. */
export const exact = (value: bigint): number | bigint => (Number.isSafeInteger(Number(value)) ? Number(value) : value);

/** Parses JSON. Integers beyond 2^53 become bigint, so that they keep all digits. @throws SyntaxError */
export function parseJson(text: string): KubernetesJson {
  if (!/\d{16}/.test(text)) return JSON.parse(text) as KubernetesJson;
  // Long integers pass the parser as strings, with a prefix that no string of the text can foresee.
  const mark = crypto.randomUUID();
  const marked = text.replace(/("(?:[^"\\]|\\.)*")|-?\d[\d.eE+-]*/g, (all, string: string | undefined) =>
    string === undefined && /^-?\d{16,}$/.test(all) ? `"${mark}${all}"` : all,
  );
  return JSON.parse(marked, (_name, value: unknown) =>
    typeof value === "string" && value.startsWith(mark) ? exact(BigInt(value.slice(mark.length))) : value,
  ) as KubernetesJson;
}

/** The reverse of {@link parseJson}. */
export function jsonText(value: KubernetesJson): string {
  const mark = crypto.randomUUID();
  const text = JSON.stringify(value, (_name, each: unknown) => (typeof each === "bigint" ? `${mark}${each}` : each));
  // Compiling the pattern costs more than all the rest.
  return text.includes(mark) ? text.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : text;
}

/** Returns the field at a path of names; undefined if there is none. */
export const fieldAt = (value: KubernetesJson | undefined, ...path: readonly string[]): KubernetesJson | undefined =>
  path.reduce((each, name) => (isObject(each) ? each[name] : undefined), value);

/** Returns the text at a path; empty if there is none. */
export function textAt(value: KubernetesJson | undefined, ...path: readonly string[]): string {
  const found = fieldAt(value, ...path);
  return typeof found === "string" ? found : "";
}

/** Returns the list at a path; empty if there is none. */
export function listAt(value: KubernetesJson | undefined, ...path: readonly string[]): readonly KubernetesJson[] {
  const found = fieldAt(value, ...path);
  return Array.isArray(found) ? found : [];
}
