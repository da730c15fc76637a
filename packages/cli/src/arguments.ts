import { badArgs } from "./exit.ts";
import { ParseError } from "@etcd-ts/formats/go/strconv";

/** Returns the only argument. @throws ExitError 128 if there are none or several */
export function onlyArgument(args: readonly string[], message: string): string {
  const [argument, ...surplus] = args;
  if (argument === undefined || surplus.length > 0) throw badArgs(message);
  return argument;
}

/** Returns the parsed argument. @throws ExitError 128 in place of a ParseError */
export function parseArgument<T>(parse: () => T, message = (reason: string): string => reason): T {
  try {
    return parse();
  } catch (error) {
    throw error instanceof ParseError ? badArgs(message(error.message)) : error;
  }
}
