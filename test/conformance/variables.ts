/**
 * The values that differ between runs. A case writes `${name}` for one, and a recording has `<name>` in its place.
 * Every case has `tmp`, `certs` and `fixtures`; servers.ts adds addresses and IDs. `${x*9}` is nine times `x`.
 */
interface Placeholder {
  readonly text: string;
  readonly name: string;
  readonly pattern: string;
  readonly isId: boolean;
}

export class Variables {
  readonly #values = new Map<string, string>();
  readonly #placeholders: Placeholder[] = [];

  set(values: Readonly<Record<string, string | number>>, prefix = ""): void {
    for (const [name, value] of Object.entries(values)) this.#values.set(prefix + name, String(value));
  }

  readonly expand = (text: string): string =>
    text
      .replace(/\$\{x\*(\d+)\}/g, (_, count) => "x".repeat(Number(count)))
      .replace(/\$\{([\w.]+)\}/g, (_, name) => this.get(name));

  get(name: string): string {
    const value = this.#values.get(name);
    if (value === undefined) throw new Error(`the case has no variable ${name}`);
    return value;
  }

  hide(text: string, name: string): void {
    const pattern = text.replace(/[.*+?^${}()|[\]\\]/g, "\\$&") + (/\d$/.test(text) ? "(?!\\d)" : "");
    this.#placeholders.push({ text, name, pattern, isId: false });
  }

  /** Hides an ID in every form in which the tools print one. */
  hideId(id: bigint, name: string): void {
    for (const text of [id.toString(16), id.toString(16).padStart(16, "0")]) {
      const pattern = `(?<=(?<![0-9a-zA-Z])(?:0x)?)${text}(?![0-9a-zA-Z])`;
      this.#placeholders.push({ text, name, pattern, isId: true });
    }
    for (const text of [id, BigInt.asIntN(64, id)].map(String)) {
      this.#placeholders.push({ text, name, pattern: `(?<!\\d)${text}(?!\\d)`, isId: true });
    }
  }

  /** Keeps a value that a command has printed. An ID is also available as `NAME.hex` and `NAME.dec`. */
  capture(name: string, value: string): void {
    this.set({ [name]: value });
    if (/^(?:[0-9a-f]{12,16}|\d{17,20})$/.test(value)) {
      const id = BigInt(value.length > 16 ? value : `0x${value}`);
      this.set({ hex: id.toString(16), dec: id.toString() }, `${name}.`);
      this.hideId(id, name);
    } else this.hide(value, name);
  }

  withPlaceholders(output: string, { keepsIds = false, keepsWidth = false } = {}): string {
    return this.#placeholders
      .filter(({ isId }) => !(isId && keepsIds))
      .sort((a, b) => b.text.length - a.text.length)
      .reduce(
        (result, { text, name, pattern }) =>
          result.replace(new RegExp(pattern, "g"), `<${name}>`.padEnd(keepsWidth ? text.length : 0, "_")),
        output,
      );
  }

  /** Keeps the length, as protobuf needs. Every free port has five digits. */
  withoutPorts(output: string): string {
    return this.#placeholders.reduce(
      (result, { text }) => result.replaceAll(text, text.replace(/:\d{5}$/, ":#####")),
      output,
    );
  }
}
