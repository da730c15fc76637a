// All that selects a view is in the address: #/time?folder=/config/&rev=12

const NAMES = [
  "key",
  "folder",
  "rev",
  "find",
  "values",
  "regex",
  "format",
  "from",
  "to",
  "deletion",
  "part",
  "lost",
  "routine",
  "whole",
  "compare",
] as const;

export type Address = { readonly view: string } & { readonly [Name in (typeof NAMES)[number]]?: string | undefined };

export function current(): Address {
  const [, view = "keys", query] = /^#\/(\w+)(?:\?(.*))?$/.exec(location.hash) ?? [];
  return { ...Object.fromEntries(new URLSearchParams(query)), view };
}

/** Returns the current address with some parts replaced; undefined removes one. */
export function href(change: Partial<Address>): string {
  const address = { ...current(), ...change };
  const parts = NAMES.flatMap((name) => (address[name] === undefined ? [] : [[name, address[name]]]));
  const query = String(new URLSearchParams(parts)).replaceAll("%2F", "/");
  return `#/${address.view}${query && `?${query}`}`;
}

export const go = (change: Partial<Address>): void => location.assign(href(change));

export const selecting = (name: string, isFolder: boolean): Partial<Address> => ({
  key: isFolder ? undefined : name,
  folder: isFolder ? name : undefined,
  deletion: undefined,
  part: undefined,
});

/** Returns 0 for what is not a revision. */
export const revisionOf = (text: string | undefined): number => (/^\d{1,15}$/.test(text ?? "") ? Number(text) : 0);
