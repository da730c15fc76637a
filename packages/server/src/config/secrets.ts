/** Keeps the password for v3 discovery out of the log and of `/debug`. */
const HIDDEN = "***";

export function hideSecretArguments(argv: readonly string[]): string[] {
  return argv.map((argument, i) =>
    /^--?discovery-password$/.test(argv[i - 1] ?? "")
      ? HIDDEN
      : argument.replace(/^(--?discovery-password=).*/s, `$1${HIDDEN}`),
  );
}

export function hideSecretVariable(name: string, value: string): string {
  return name === "ETCD_DISCOVERY_PASSWORD" ? HIDDEN : value;
}
