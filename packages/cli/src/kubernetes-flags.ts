// The flags for the values of Kubernetes. They are apart from its module, which is loaded only when used.
import { badArgs } from "./exit.ts";
import { flag } from "./flag.ts";
import type { Flags } from "./flags.ts";

export const encryptionFlag = () =>
  flag.string("encryption-config", "decrypt Kubernetes values with the API server's EncryptionConfiguration file", {
    isExtra: true,
    isPath: true,
    needsValue: true,
  });

/** The flags of `get`. */
export const objectFlags = () => [
  encryptionFlag(),
  flag.bool("for-apply", "with -w yaml, print only Kubernetes objects, as kubectl apply accepts them as new", {
    isExtra: true,
  }),
];

export interface ObjectOptions {
  /** Empty if not given. */
  readonly encryptionConfig: string;
  readonly isForApply: boolean;
  /** The output is YAML, which shows a value that stays encrypted as a one-line description. */
  readonly isYaml?: boolean;
}

/**
 * Reads {@link objectFlags}. Returns undefined if values are printed as they are stored. YAML without keys is meant for
 * kubectl, so its encrypted values need a warning.
 * @throws ExitError
 */
export function objectOptions(flags: Flags): ObjectOptions | undefined {
  const isYaml = flags.string("write-out") === "yaml";
  const options = { encryptionConfig: flags.string("encryption-config"), isForApply: flags.bool("for-apply"), isYaml };
  if (options.isForApply && !isYaml) throw badArgs("--for-apply requires -w yaml");
  if (options.isForApply && flags.bool("keys-only")) throw badArgs("--for-apply cannot be used with --keys-only");
  const isForKubectl = options.isForApply || (isYaml && flags.bool("print-value-only"));
  return isForKubectl || options.encryptionConfig !== "" ? options : undefined;
}
