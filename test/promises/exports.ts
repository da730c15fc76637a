/**
 * Lists what the packages export, with types, by asking the compiler. API Extractor is not used: it brings an older
 * compiler of its own, and its report does not tell a removal from an addition.
 */
import fs from "node:fs";
import path from "node:path";
import {
  API,
  type Checker,
  ModifierFlags,
  NodeBuilderFlags,
  SignatureKind,
  type Symbol as TsSymbol,
  SymbolFlags,
  type Type,
} from "typescript/unstable/sync";
import { sortUnions } from "./sort-unions.ts";

/** Names and what a program may rely on for each: a type, a default value, or nothing. */
export type Surface = Map<string, string>;

/** The packages that programs import. */
const PACKAGES = ["client", "etcd-ts", "server", "etcdctl", "etcdutl"];
const TYPE_FORMAT = NodeBuilderFlags.NoTruncation | NodeBuilderFlags.UseAliasDefinedOutsideCurrentScope;
const SPELLED_OUT_CHARS_MIN = 200;

/** Returns the source file of each import path, such as `@etcd-ts/client/wire`. */
function entryPoints(root: string): [name: string, file: string][] {
  return PACKAGES.flatMap((folder) => {
    const manifest = path.join(root, "packages", folder, "package.json");
    if (!fs.existsSync(manifest)) return [];
    const { name, exports = {} } = JSON.parse(fs.readFileSync(manifest, "utf8"));
    return Object.entries<Record<string, string>>(exports).flatMap(([subpath, conditions]): [string, string][] => {
      const source = conditions["etcd-ts-source"];
      // An entry without a built file is only for the other packages of this repository.
      return source && conditions["default"] && fs.existsSync(path.join(root, "packages", folder, source))
        ? [[path.posix.join(name, subpath), path.join(root, "packages", folder, source)]]
        : [];
    });
  });
}

class Lister {
  readonly surface: Surface = new Map();
  /** Names of exported types that the compiler spells out wherever they are used, by that text. */
  readonly spelledOut = new Map<string, string>();
  readonly #checker: Checker;
  readonly #packages: string;

  constructor(checker: Checker, root: string) {
    this.#checker = checker;
    this.#packages = path.join(root, "packages").toLowerCase();
  }

  addExport(name: string, exported: TsSymbol): void {
    const symbol = exported.flags & SymbolFlags.Alias ? this.#checker.getAliasedSymbol(exported) : exported;
    if (symbol.flags & SymbolFlags.Value) {
      const type = this.#checker.getTypeOfSymbol(symbol)!;
      this.surface.set(name, this.#constructors(type) || this.#text(type));
      if (!this.#isMessageCodec(type)) this.#addMembers(`${name}.`, type);
    }
    if (symbol.flags & SymbolFlags.Type) {
      const type = this.#checker.getDeclaredTypeOfSymbol(symbol);
      if (this.#text(type).length > SPELLED_OUT_CHARS_MIN) this.spelledOut.set(this.#text(type), symbol.name);
      const isObject = !type.isUnionType() && this.#addMembers(`${name}#`, type);
      this.surface.set(`${name} (type)`, isObject ? "" : this.#text(type, NodeBuilderFlags.InTypeAlias));
    }
  }

  /** The codecs of the hundreds of messages all have the same members. */
  #isMessageCodec(type: Type): boolean {
    return /^(Codec|MessageType|Message)</.test(this.#text(type));
  }

  /** Adds the public members that the project declares; returns whether there is one. */
  #addMembers(prefix: string, type: Type): boolean {
    const members = this.#checker.getPropertiesOfType(type).filter((member) => this.#isPublic(member));
    for (const member of members) {
      const memberType = this.#checker.getTypeOfSymbol(member)!;
      const name = member.name.replace(/^__@(\w+)@\d+$/, "[Symbol.$1]");
      this.surface.set(prefix + name, this.#text(memberType));
    }
    return members.length > 0;
  }

  #isPublic(member: TsSymbol): boolean {
    const [declaration] = member.declarations;
    if (!declaration?.path.toLowerCase().startsWith(this.#packages) || /^(__)?#/.test(member.name)) return false;
    const { modifierFlags = 0 } = declaration.resolve() as { modifierFlags?: number };
    if (modifierFlags & (ModifierFlags.Private | ModifierFlags.Protected)) return false;
    return !member.getJsDocTags(this.#checker).some(({ name }) => name === "internal");
  }

  /** Returns the signatures of a class's constructor, or "" for another type. */
  #constructors(type: Type): string {
    const textOf = (parameter: TsSymbol) => this.#text(this.#checker.getTypeOfSymbol(parameter)!);
    return this.#checker
      .getSignaturesOfType(type, SignatureKind.Construct)
      .map((signature) => `new (${signature.getParameters().map(textOf).join(", ")})`)
      .join(" & ");
  }

  #text(type: Type, flags = 0): string {
    const text = this.#checker.typeToString(type, undefined, TYPE_FORMAT | flags);
    return sortUnions(text.replaceAll(/import\("[^"]*"\)\.?|<ArrayBufferLike>/g, ""));
  }
}

function withNamedTypes(surface: Surface, names: ReadonlyMap<string, string>): Surface {
  const longestFirst = [...names].sort(([a], [b]) => b.length - a.length);
  const shorten = (text: string) => longestFirst.reduce((rest, [long, name]) => rest.replaceAll(long, name), text);
  return new Map([...surface].map(([name, text]) => [name, name.endsWith(" (type)") ? text : shorten(text)]));
}

/** Returns every export of the checkout at `root`, and every public member of those exports. */
export function listExports(root: string): Surface {
  const api = new API({ cwd: root });
  try {
    const config = path.join(root, "tsconfig.json");
    const { checker, program } = api.updateSnapshot({ openProjects: [config] }).getProject(config)!;
    const lister = new Lister(checker, root);
    for (const [entry, file] of entryPoints(root)) {
      const module = checker.getSymbolAtLocation(program.getSourceFile(file)!)!;
      for (const symbol of checker.getExportsOfModule(module)) lister.addExport(`${entry} ${symbol.name}`, symbol);
    }
    return withNamedTypes(lister.surface, lister.spelledOut);
  } finally {
    api.close();
  }
}
