/** Splits a list into runs of items that are similar to the first one of their run. */
export function groupConsecutive<T>(items: readonly T[], isSimilar: (a: T, b: T) => boolean): T[][] {
  const groups: [T, ...T[]][] = [];
  for (const item of items) {
    const group = groups.at(-1);
    if (group && isSimilar(group[0], item)) group.push(item);
    else groups.push([item]);
  }
  return groups;
}
