// Rules that select members by the sizes of their databases: `free > 200MiB && free > 30% || size > 80%`.

export interface DatabaseSizes {
  /** Size of the file, including free pages. */
  readonly size: number;
  readonly used: number;
  readonly free: number;
  /** NaN if unknown; no comparison with it is true. */
  readonly quota: number;
}

export type Rule = (sizes: DatabaseSizes) => boolean;

const COMPARISON = /^(size|used|free)\s*(>=|<=|>|<)\s*(\d+(?:\.\d+)?)\s*(%|B|([kKMGT])(i?)B)?$/;
const POWERS = " KMGT";

/** Returns whether the rule compares `size` with a percentage, which is one of the quota. */
export const needsQuota = (text: string): boolean => /size[^&|]*%/.test(text);

/** `&&` binds more tightly than `||`. Throws for a malformed rule. */
export function parseRule(text: string): Rule {
  const choices = text.split("||").map((all) => all.split("&&").map((each) => parseComparison(each.trim())));
  return (sizes) => choices.some((all) => all.every((isTrue) => isTrue(sizes)));
}

function parseComparison(text: string): Rule {
  const [, name, operator, digits, unit = "B", prefix = " ", binary] = COMPARISON.exec(text) ?? [];
  if (name === undefined) {
    throw new Error(
      `"${text}" is not a comparison such as "free > 200MiB", "free > 30%", "used < 1GB" or "size >= 80%"`,
    );
  }
  const number = Number(digits) * (binary ? 1024 : 1000) ** POWERS.indexOf(prefix.toUpperCase());
  return (sizes) => {
    const value = sizes[name as "size" | "used" | "free"];
    const limit = unit === "%" ? (number / 100) * (name === "size" ? sizes.quota : sizes.size) : number;
    if (operator === ">") return value > limit;
    if (operator === "<") return value < limit;
    return operator === ">=" ? value >= limit : value <= limit;
  };
}

/** Returns the comparisons whose number has no unit, and so counts as bytes, but looks like a ratio or a percentage. */
export const comparisonsWithoutUnit = (text: string): string[] =>
  text
    .split(/&&|\|\|/)
    .map((each) => each.trim())
    .filter((each) => {
      const [, , , digits, unit] = COMPARISON.exec(each) ?? [];
      return unit === undefined && Number(digits) > 0 && Number(digits) <= 100;
    });
