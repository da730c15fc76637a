/**
 * Turns a part of a page of the manual into a script. A page shows only commands for a real cluster. The cluster
 * and the fault that they need are in a file of `stages`, where FILE is a path below `docs`:
 *
 *     @shows FILE#Heading              the first line: the part begins there, or at the top, and ends where another begins
 *     lines before the first heading   run first, after `stages/machines.sh`
 *     ## Heading                       the lines below it run before the blocks under that heading of the page
 *     @block                           runs the next of those blocks here; the others follow at the end
 *     @page FILE#Heading               runs the blocks under that heading of another page here
 *     #> "text"                        a text, in JSON, that the output must contain
 *
 * A page shows output in blocks of the language `text`. Each of their lines, except `...`, must be a line of the real
 * output, apart from what `shapeOf` ignores.
 */
import fs from "node:fs";
import path from "node:path";
import { blocksIn } from "../harness/doc-blocks.ts";
import { repoRoot } from "../harness/processes.ts";

export interface StagedPage {
  readonly script: string;
  readonly outputs: readonly string[];
  /** The lines of output that the page shows. */
  readonly shownLines: readonly string[];
}

/**
 * Returns a line without what differs between runs: lists of members, addresses, IDs, numbers, units and alignment.
 * IDs and hashes have no leading zeros, so they can be short.
 */
export function shapeOf(line: string): string {
  return line
    .replaceAll(/(?<=etcdctl)(?: --(?:context|endpoints)=\S*)+/g, "")
    .replaceAll(/(?:\w+=https?:\/\/[\d.:]+,?)+|https?:\/\/[\d.:]*\d/g, "URL")
    .replaceAll(/\b(?:[\da-f]{7,16}|(?=\d*[a-f])[\da-f]{3,6})\b|\d+(?:\.\d+)?(?: ?(?:[kMG]?B|[mµ]?s)\b)?/g, "N")
    .replaceAll(/\s+/g, " ")
    .trim();
}

/** Returns the text under each heading below the title. The text before the first has the heading "". */
function sections(text: string): Map<string, string> {
  const parts = ["", ...text.split(/^##+ (.*)\n/m)];
  return new Map(parts.flatMap((part, i) => (i % 2 === 0 ? [[part, parts[i + 1] ?? ""] as const] : [])));
}

/** Replaces the addresses and paths of the manual's three machines by those of `stages/machines.sh`. */
function onThisMachine(script: string): string {
  const local = script
    .replaceAll(
      /https:\/\/10\.0\.0\.([123]):(23\d\d)/g,
      (_, n, port) => `http://127.0.0.1:${n === "1" ? "" : n}${port}`,
    )
    .replaceAll("10.0.0.1 10.0.0.2 10.0.0.3", "a b c")
    .replaceAll(/\/(?:var\/lib\/etcd|etc\/default\/etcd|etc\/systemd|etc\/kubernetes|mnt)\b/g, "$$HOME/$$HERE$&");
  if (/\b10\.0\.0\./.test(local)) throw new Error("a block has an address that is not on this machine");
  return local;
}

const read = (file: string): string => fs.readFileSync(path.join(repoRoot, file), "utf8");
const STAGES = "test/e2e/docs/stages";

/** The stages, each with the page and the heading at which its part begins. */
export const stages = fs.readdirSync(path.join(repoRoot, STAGES)).flatMap((name) => {
  const [, page, heading = "", text = ""] =
    /^@shows ([^#\n]*)(?:#(.*))?\n([\s\S]*)/.exec(read(`${STAGES}/${name}`)) ?? [];
  return page === undefined ? [] : [{ name, page, heading, text }];
});
type Stage = (typeof stages)[number];

/** Returns the sections of the page that belong to the stage. The stage's own first lines come before them. */
function partOf({ page, heading }: Stage): Map<string, string> {
  const all = [...sections(read(`docs/${page}`))];
  const start = all.findIndex(([title]) => title === heading);
  if (start < 0) throw new Error(`${page} has no heading "${heading}"`);
  const isStart = (title: string) => stages.some((other) => other.page === page && other.heading === title);
  const end = all.findIndex(([title], i) => i > start && isStart(title));
  return new Map([["", ""], ...all.slice(start, end < 0 ? undefined : end)]);
}

export function stagePage(name: string): StagedPage {
  const found = stages.find((each) => each.name === name);
  if (!found) throw new Error(`there is no stage ${name}`);
  const { page } = found;
  const stage = found.text.replaceAll(/^@page (.*)#(.*)\n/gm, (_, other: string, heading: string) => {
    const text = sections(read(`docs/${other}`)).get(heading);
    if (text === undefined) throw new Error(`${other} has no heading "${heading}"`);
    return blocksIn(text, "sh").join("");
  });
  const [shown, staged] = [partOf(found), sections(stage)];
  for (const heading of staged.keys()) if (!shown.has(heading)) throw new Error(`${page} has no heading "${heading}"`);
  const steps = [...shown].map(([heading, text]) => {
    const blocks = blocksIn(text, "sh").map(onThisMachine);
    const before = (staged.get(heading) ?? "").replaceAll(/^ *@block\n/gm, () => {
      const block = blocks.shift();
      if (block === undefined) throw new Error(`${page} has too few blocks under "${heading}"`);
      return block;
    });
    return before + blocks.join("");
  });
  return {
    script: read("test/e2e/docs/stages/machines.sh") + steps.join(""),
    outputs: [...stage.matchAll(/^#> (.*)$/gm)].map(([, text]) => JSON.parse(`${text}`) as string),
    shownLines: blocksIn([...shown.values()].join(""), "text")
      .flatMap((block) => block.split("\n"))
      .filter((line) => !["", "..."].includes(line.trim())),
  };
}
