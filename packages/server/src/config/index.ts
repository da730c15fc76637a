/** config: builds the settings of a member from flags, environment and config file. */
export {
  adoptDefaultHost,
  buildConfig,
  type Config,
  dataDirOf,
  electionTimeoutMs,
  initialClusterOf,
  minLeaseTtlSeconds,
  readConfigFile,
  requestTimeoutMs,
  resolveFlags,
  type TlsSettings,
  UNSET_ADVERTISE,
  validate,
} from "./config.ts";
export { envName, flagSpecs } from "./flags.ts";
export { flagsText, USAGE } from "./help.ts";
export { applyEnvironment, ConfigError, type FlagSet, parseArguments, SetupError, UsageError } from "./parse.ts";
export { isGateOn } from "./feature-gates.ts";
export { parseRule } from "@etcd-ts/formats/defrag-rule";
