// What `get` does to a value of Kubernetes before it prints it, in both tools.
import type { ObjectOptions } from "@etcd-ts/cli";
import { readEncryptionConfig } from "./encryption-config.ts";
import { forApply } from "./for-apply.ts";

/** Decrypts a value and, with `isForApply`, makes a new object of it. @param note called with advice @throws ExitError */
type ValueReader = (key: Uint8Array, value: Uint8Array, note?: (line: string) => void) => Uint8Array;

/** @throws ExitError */
export async function openValueReader({ encryptionConfig, isForApply }: ObjectOptions): Promise<ValueReader> {
  const encryption = await readEncryptionConfig(encryptionConfig);
  return (key, value, note = () => {}) => {
    const plain = encryption.decrypt(key, value);
    return isForApply ? forApply(key, plain, note) : plain;
  };
}
