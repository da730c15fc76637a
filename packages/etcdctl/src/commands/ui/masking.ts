// Decides which values the page hides until the user reveals them.
import { isSecret, readKubernetes } from "@etcd-ts/kubernetes";
import { latin1 } from "./names.ts";

const SENSITIVE_NAME =
  /(?:passw(?:or)?d|secret|token|credentials?|(?:api|private|secret|access)[-_.]?key)$|(?:^|\/)secrets\//i;
/** A private key in PEM, or the manifest of a Secret in YAML. */
const SENSITIVE_TEXT = /-----BEGIN [A-Z ]*PRIVATE KEY-----|^kind: ["']?Secret["']?\s*$/m;

export const isKubernetesSecret = (value: Uint8Array): boolean =>
  Buffer.from(value.buffer, value.byteOffset, value.length).includes("Secret") && isSecret(readKubernetes(value));

/** Other Kubernetes objects are not masked, whatever their names. @param value decrypted */
export const isSensitive = (key: Uint8Array, value: Uint8Array): boolean =>
  isKubernetesSecret(value) ||
  (value.length > 0 &&
    (SENSITIVE_NAME.test(latin1(key)) || SENSITIVE_TEXT.test(latin1(value))) &&
    readKubernetes(value) === undefined);
