// Rolldown plugin for the bundles of etcdctl and etcdutl. Their sources say `etcdctl member list`; a program that is
// installed as `etcdctl-ts` must print `etcdctl-ts member list`, because `etcdctl` is then the stock one. Changing the
// literals, and not the output, leaves users' keys and values alone.
// @ts-check
import path from "node:path";

const NAMES = path.join(import.meta.dirname, "../../packages/cli/src/program-names.ts");
/** A name that starts a command. Scripts parse `etcdctl version: 3.5`, and "etcd's etcdctl" is the original. */
const COMMAND = /(?<=^|[^\w/.-]|\\[nt])(?<!(?:etcd's|original|stock) )etcd[cu]tl(?= (?!version:|\d)|\\?`|\))/g;

/** @typedef {{ type: string, start: number, end: number, [member: string]: any }} Node */

/**
 * Returns whether a string that is only a name is that of a program: the first word of a command line, or the root of
 * the commands. Others name files.
 * @param {Node} node
 * @param {Node} parent
 */
const namesProgram = (node, parent) =>
  parent.type === "ArrayExpression"
    ? parent.elements[0] === node
    : /^(?:Command|completionCommand)$/.test(parent.callee?.name ?? "");

/**
 * Returns the new source text of a node; undefined if it is no literal.
 * @param {Node} node
 * @param {Node} parent
 * @param {string} text
 */
function rewritten(node, parent, text) {
  if (node.type === "TemplateElement") return text.replace(COMMAND, (name) => `\${__names.${name}}`);
  if (node.type !== "Literal" || parent.type === "TSLiteralType" || parent.key === node) return undefined;
  // A pattern for a command's full name must go on matching it.
  if (/^\^etcd[cu]tl\b/.test(node.regex?.pattern ?? "")) {
    const { pattern, flags } = node.regex;
    return `new RegExp("^" + __names.${pattern.slice(1, 8)} + ${JSON.stringify(pattern.slice(8))}, "${flags}")`;
  }
  if (typeof node.value !== "string") return undefined;
  if (/^etcd[cu]tl$/.test(node.value)) return namesProgram(node, parent) ? `__names.${node.value}` : text;
  const parts = text.replace(COMMAND, (name) => `${text[0]} + __names.${name} + ${text[0]}`);
  return parts === text ? text : `(${parts})`;
}

/** @type {import("rolldown").Plugin} */
export const programNames = {
  name: "program-names",
  transform: {
    filter: {
      id: { include: /[\\/]packages[\\/][^\\/]+[\\/]src[\\/].*\.ts$/, exclude: /program-names\.ts$/ },
      code: /etcd[cu]tl/,
    },
    handler(code) {
      let result = "";
      let done = 0;
      /** @type {[Node, string][]} */
      const changes = [];
      /** @type {(node: Node, parent: Node) => void} */
      const visit = (node, parent) => {
        const text = code.slice(node.start, node.end);
        if (!/etcd[cu]tl/.test(text)) return;
        const changed = rewritten(node, parent, text) ?? text;
        if (changed !== text) changes.push([node, changed]);
        for (const child of Object.values(node).flat()) if (child?.type) visit(child, node);
      };
      const program = /** @type {Node} */ (this.parse(code, { lang: "ts" }));
      visit(program, program);
      if (changes.length === 0) return null;
      for (const [{ start, end }, text] of changes.sort(([a], [b]) => a.start - b.start)) {
        result += code.slice(done, start) + text;
        done = end;
      }
      result += `${code.slice(done)}\nimport * as __names from ${JSON.stringify(NAMES)};\n`;
      // Every line stays where it was, so the source map needs no change.
      return { code: result, map: null };
    },
  },
};
