// YAML with the fields of the json format. Printable keys and values are text, others are !!binary. Kubernetes objects
// are printed as kubectl prints them. Each response is a separate document. etcdctl 3.5 does not have this format.
import { readableBytes, valuesText, yamlText } from "@etcd-ts/kubernetes/yaml";
import { type Json, mapLeaves, omitEmpty } from "../go/json.ts";
import { type Format, type PagedRange, type PrintTarget, printRange } from "./answers.ts";
import { formatOf, headerJson, kvJson } from "./json.ts";

function textOf(value: Json, target: PrintTarget): string {
  const readable = mapLeaves(value, (leaf) => (leaf instanceof Uint8Array ? readableBytes(leaf, target) : leaf));
  return yamlText(readable, { indentsLists: true });
}

const LIST = "kvs:\n";

/** Prints page by page, because a whole range may not fit into memory. */
const pagedRange: PagedRange = {
  first(target, { header }) {
    if (header && !target.valueOnly) target.out(textOf({ header: headerJson(header) }, target));
  },
  keys(target, kvs, isFirst) {
    // Convert one key at a time: the YAML library needs many times more memory than the text it produces.
    for (const [i, kv] of kvs.entries()) {
      const isFirstKey = isFirst && i === 0;
      if (target.valueOnly) target.out(`${isFirstKey ? "" : "---\n"}${valuesText([kv.value], target)}`);
      else target.out(textOf({ kvs: [kvJson(kv)] }, target).slice(isFirstKey ? 0 : LIST.length));
    }
  },
  last(target, { more, count }) {
    if (target.valueOnly || (!more && count === 0)) return;
    target.out(textOf({ more: omitEmpty(more), count: omitEmpty(count) }, target));
  },
};

export const yaml: Format = {
  rangeParts: ["values"],
  ...formatOf((target, value, kind) => {
    const separator = kind === "watch" || target.hasPrinted ? "---\n" : "";
    target.out(separator + textOf(value, target));
  }),
  pagedRange,
  get: (target, range) => printRange(pagedRange, target, range),
};
