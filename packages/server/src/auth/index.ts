/**
 * Authentication and authorization: users with passwords or certificates, roles, and the keys that each role may read
 * and write. While auth is enabled, a caller presents a token or a client certificate; every request is authorized when
 * it is applied or, for reads, when it is answered.
 *
 * Guarantees: permissions are a function of the log; no password is stored or logged in plaintext; a change of users or
 * roles invalidates earlier authorization decisions at once.
 */
export { Auth } from "./auth.ts";
export { AuthStore } from "./auth-store.ts";
export { noTokens } from "./open-tokens.ts";
export type { PermissionChanges } from "./permission-changes.ts";
export { checkNewName, isNameTooLong } from "./rows.ts";
export type { Caller, Credentials, Identity } from "./types.ts";
