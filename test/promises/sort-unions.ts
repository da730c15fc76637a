/** The compiler orders some unions by when it has met their members, which any new import may change. */

const TOKEN = /"(?:[^"\\]|\\.)*"|`[^`]*`| => | extends | [|?=] | ?: |[,;] |[()[\]{}<>]|./g;
const OPENING = /^[([{<]$/;
const CLOSING = /^[)\]}>]$/;
/** Ends a union, without ending its brackets. */
const SEPARATOR = /^( => | extends | [?=] | ?: |[,;] )$/;

const undefinedLast = (a: string, b: string): number =>
  Number(a === "undefined") - Number(b === "undefined") || (a < b ? -1 : 1);

/** Returns the text of a type with the members of each union in sorted order. */
export function sortUnions(text: string): string {
  const tokens = (text.match(TOKEN) ?? []).values();
  const untilClosed = (): string => {
    let done = "";
    let members = [""];
    for (let { value: token } = tokens.next(); token !== undefined; token = tokens.next().value) {
      if (token === " | ") members.push("");
      else if (CLOSING.test(token)) return done + members.toSorted(undefinedLast).join(" | ") + token;
      else if (SEPARATOR.test(token)) {
        done += members.toSorted(undefinedLast).join(" | ") + token;
        members = [""];
      } else members[members.length - 1] += OPENING.test(token) ? token + untilClosed() : token;
    }
    return done + members.toSorted(undefinedLast).join(" | ");
  };
  return untilClosed();
}
