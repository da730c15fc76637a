// Finds the keys and folders among the values of --only, --exclude and --replace.

/**
 * Returns the keys that the values name, and the values that name none. A list is split at its commas, so values that
 * name a key or a folder only together are joined again.
 */
export function splitNamed(
  given: readonly string[],
  keys: readonly string[],
): { readonly named: Set<string>; readonly others: readonly string[] } {
  const [all, withComma] = [new Set(keys), keys.filter((key) => key.includes(","))];
  const keysOf = (text: string): string[] =>
    text.endsWith("/") ? keys.filter((key) => key.startsWith(text)) : all.has(text) ? [text] : [];
  const isUnknown = given.map((text) => keysOf(text).length === 0);
  const joined = (start: number, end: number): string => given.slice(start, end).join(",");
  function endOfName(start: number): number {
    let found = start + 1;
    for (let end = start + 2; end <= given.length; end++) {
      const text = joined(start, end);
      if (!withComma.some((key) => key.startsWith(text))) break;
      if (isUnknown.slice(start, end).includes(true) && keysOf(text).length > 0) found = end;
    }
    return found;
  }
  const named = new Set<string>();
  const others: string[] = [];
  for (let start = 0, end = 0; start < given.length; start = end) {
    end = endOfName(start);
    const own = keysOf(joined(start, end));
    for (const key of own) named.add(key);
    if (own.length === 0) others.push(joined(start, end));
  }
  return { named, others };
}
