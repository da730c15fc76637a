// Which age public keys these tools can restore with. The library also encrypts for keys of hardware tokens, whose
// private keys only a plugin can use.

/** The prefix of a key ends at its last `1`. Those of `age-keygen` are `age`, and `age1pq` for a post-quantum one. */
const isPluginRecipient = (recipient: string): boolean => /^age1(?!pq1[^1]*$)[a-z\d.+_-]+1[^1]+$/.test(recipient);

export const canDecryptFor = (recipient: string): boolean => !isPluginRecipient(recipient);

const SHOWN_CHARS = 20;

export function recipientProblem(recipients: readonly string[]): string | undefined {
  const unusable = recipients.find(isPluginRecipient);
  if (unusable === undefined) return undefined;
  const problem = `the recipient ${unusable.substring(0, SHOWN_CHARS)}... needs an age plugin, such as that of a hardware token`;
  const advice = recipients.some(canDecryptFor)
    ? "restore with the private key of another recipient"
    : "give a public key of age-keygen with --recipient";
  return `${problem}, and plugins are not supported; ${advice}`;
}
