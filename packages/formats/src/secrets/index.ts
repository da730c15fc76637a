export { hideSecret, hideSecretArguments, withoutPasswords } from "./hide.ts";
export { hasSecretArguments, hideSecretsOfProcess } from "./process-list.ts";
