/** Maps the flag names and feature gates of etcd 3.6 onto the `experimental-` flags that the configuration reads. */
import { explicitGateValue, featureGates, gateValue } from "./feature-gates.ts";
import { flagSpecs } from "./flags.ts";
import { ConfigError, type FlagSet } from "./parse.ts";

/** Throws ConfigError if an option is given in both forms. */
export function resolveAliases(flags: FlagSet): void {
  const pairs = flags.list("feature-gates");
  for (const gate of featureGates) {
    const value = gateValue(pairs, gate);
    if (gate.flag === undefined || value === undefined) continue;
    if (!flags.isSet(gate.flag)) {
      flags.setImplicitly(gate.flag, value);
    } else if (explicitGateValue(pairs, gate.name) !== undefined) {
      const given = `--feature-gates=${gate.name}=${value}`;
      throw new ConfigError(
        `cannot specify both flags: --${gate.flag}=${flags.bool(gate.flag)} and ${given} at the same time, please just use ${given}`,
      );
    }
  }
  for (const { name, alias } of flagSpecs) {
    if (alias === undefined || !flags.isSet(alias)) continue;
    if (flags.isSet(name)) {
      throw new ConfigError(
        alias === "warning-unary-request-duration"
          ? `both --${name} and --${alias} flags are set. Use only --${alias}`
          : `cannot set --${name} and --${alias} at the same time, please use --${alias} only`,
      );
    }
    flags.setImplicitly(name, flags.get(alias));
  }
}

/** Returns whether `--feature-gates` sets this flag. */
export function isSetByGate(flags: FlagSet, flag: string): boolean {
  return featureGates.some((gate) => gate.flag === flag && gateValue(flags.list("feature-gates"), gate) !== undefined);
}

/** Returns the effective state of each feature gate, after {@link resolveAliases}. */
export function featureStates(flags: FlagSet) {
  return featureGates.map((gate) => ({
    name: gate.name,
    stage: gate.stage.toUpperCase(),
    isEnabled: gate.flag
      ? flags.bool(gate.flag)
      : (gateValue(flags.list("feature-gates"), gate) ?? gate.stage === "Beta"),
  }));
}
