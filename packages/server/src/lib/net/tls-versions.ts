const versions = ["", "TLS1.2", "TLS1.3"];

/** Throws if the text is not a version that the flags accept. Empty means the default. */
export function checkTlsVersion(text: string): void {
  if (versions.includes(text)) return;
  throw new Error(`unexpected TLS version ${JSON.stringify(text)} (must be one of: TLS1.2, TLS1.3)`);
}

/** Throws if `min` is above `max`, or if cipher suites are set although only TLS 1.3 is enabled. */
export function checkTlsVersions(min: string, max: string, cipherSuites: readonly string[]): void {
  if (max !== "" && min > max) throw new Error(`min version (${min}) is greater than max version (${max})`);
  if (min === "TLS1.3" && cipherSuites.length > 0) {
    throw new Error("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
}
