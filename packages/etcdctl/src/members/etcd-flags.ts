const FLAG = /^--?([a-z][\w-]*)(?:=(.*))?$/s;

/**
 * Returns the flags of a command line with their values. As in Go, a flag has one dash or two. etcd takes no other
 * arguments than flags, so any further word belongs to the value before it.
 */
export function flagsOf(commandLine: readonly string[]): [name: string, value: string][] {
  const flags: [name: string, words: string[]][] = [];
  for (const word of commandLine) {
    const [, name, value] = FLAG.exec(word) ?? [];
    if (name === undefined) flags.at(-1)?.[1].push(word);
    else flags.push([name, value === undefined ? [] : [value]]);
  }
  return flags.map(([name, words]) => [name, words.length > 0 ? words.join(" ").trim() : "true"]);
}

/** Returns the entries of a value of --initial-cluster. */
export const peersIn = (initialCluster: string): { readonly name: string; readonly url: string }[] =>
  [...initialCluster.matchAll(/([^=, ][^=,]*)=([^, ]*)/g)].map(([, name = "", url = ""]) => ({ name, url }));
