/** Prevents the member from starting; the message is for the user. */
export class BootstrapError extends Error {
  override readonly name = "BootstrapError";
}
