// Recognizes an address among the words that a command would ignore.
import { quote } from "@etcd-ts/formats/go/quote";
import { hideSecret } from "@etcd-ts/formats/secrets";
import { badArgs, type ExitError } from "./exit.ts";

const FORMS = {
  url: /^(?:[a-z][a-z\d+.-]*:\/\/|unixs?:)/i,
  withPort: /:\d+\/?$/,
  ipv4: /^\d{1,3}(?:\.\d{1,3}){3}$/,
  ipv6: /^\[?[\da-f]*:[\da-f]*:[\da-f:.]*(?:%\w+)?\]?$/i,
  domainName: /^(?:localhost|(?:[\w-]+\.)+[a-z][\w-]*)\.?$/i,
  inKubernetes: /^(?:statefulsets?|sts|pods?)\/./i,
};

/** Returns whether a word is an endpoint, or a list with one. A host name without a dot looks like any other word. */
export const looksLikeAddress = (word: string): boolean =>
  word.split(",").some((part) => Object.values(FORMS).some((form) => form.test(part.trim())));

/** Returns the refusal of a word that was meant as an endpoint. */
export function strayAddressError(word: string): ExitError {
  const shown = quote(hideSecret("endpoints", word));
  return badArgs(`unexpected argument ${shown}: give addresses to --endpoints, with commas between them`);
}
