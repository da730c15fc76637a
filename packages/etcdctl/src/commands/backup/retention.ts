// Reads the flags of `keepFlags`.
import { hasRule, type PruneOptions } from "@etcd-ts/backup";
import { badArgs, parseSpan } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";
import { CALENDAR, variableOf, warnOfOverridden } from "./flags.ts";

const COUNTED = ["last", ...Object.keys(CALENDAR)];
const RULE_FLAGS = [...COUNTED, "within"].map((name) => `keep-${name}`);

/** A bare `m` is months, as in restic. After hours or before seconds, as in Go's 168h0m0s, it is minutes. */
export function parseRetention(text: string): number | undefined {
  const isClockTime = /h ?[\d.]+ ?m(?![a-z])|\dm ?[\d.]+ ?s/i.test(text);
  return parseSpan(isClockTime ? text : text.replace(/(?<=\d ?)m(?![a-z])/gi, "mo"));
}

function policyOf({ flags }: CommandContext): PruneOptions {
  const counts = Object.fromEntries(COUNTED.map((name) => [name, flags.number(`keep-${name}`)]));
  const text = flags.string("keep-within").trim();
  const withinMs = parseRetention(text);
  if (flags.changed("keep-within") && withinMs === undefined) {
    throw badArgs(`--keep-within "${text}" is not a time such as 90min, 36h, 7d or 6mo`);
  }
  return { counts, withinMs };
}

export function retentionOf(context: CommandContext): PruneOptions {
  warnOfOverridden(context, RULE_FLAGS);
  return policyOf(context);
}

/** Keeps what the backup's settings keep too. They only add to a typed rule, because alone they would remove history. */
export function addRulesOfEnvironment(context: CommandContext): void {
  const { flags, io } = context;
  if (!hasRule(policyOf(context))) return;
  for (const name of RULE_FLAGS) {
    const value = io.env[variableOf(name)];
    if (!value || flags.changed(name)) continue;
    flags.setFromEnvironment(name, value);
    if (!flags.changed(name)) throw badArgs(`${variableOf(name)} is not valid: correct or remove it`);
  }
}
