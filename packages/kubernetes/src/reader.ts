// What `get` does to a value of Kubernetes before it prints it, in both tools.
import { keyText, type ObjectOptions } from "@etcd-ts/cli";
import { IDENTITY, isKms, labelOf } from "./encryption.ts";
import { readEncryptionConfig } from "./encryption-config.ts";
import { forApply } from "./for-apply.ts";

export interface ValueReader {
  /** Decrypts a value and, with `isForApply`, makes a new object of it. @param note called with advice @throws ExitError */
  (key: Uint8Array, value: Uint8Array, note?: (line: string) => void): Uint8Array;
  /** Only decrypts, for a search. Returns a value unchanged if no key opens it. */
  plain(key: Uint8Array, value: Uint8Array): Uint8Array;
}

/** @throws ExitError */
export async function openValueReader({ encryptionConfig, isForApply, isYaml }: ObjectOptions): Promise<ValueReader> {
  const encryption = await readEncryptionConfig(encryptionConfig);
  const reported = new Set<string>();
  const read = (key: Uint8Array, value: Uint8Array, note: (line: string) => void = () => {}): Uint8Array => {
    const label = labelOf(value);
    // A wrong configuration is an error. Without a configuration, or with KMS, the other objects are still of use.
    if (isYaml && !isForApply && label !== IDENTITY && (encryptionConfig === "" || isKms(label))) {
      if (!reported.has(label)) note(`Warning: ${keyText(key)} ${encryption.obstacle(label)}`);
      reported.add(label);
      return value;
    }
    const plain = encryption.decrypt(key, value);
    return isForApply ? forApply(key, plain, note) : plain;
  };
  return Object.assign(read, { plain: (key: Uint8Array, value: Uint8Array) => encryption.opened(key, value) });
}
