/** Marks the spaces that cannot be seen: at either end of a name, and several in a row. The browser runs this too. */
export const markSpaces = (name: string): string =>
  name.replace(/^ +| +$| {2,}| +(?=\/)/g, (spaces) => "␣".repeat(spaces.length));
