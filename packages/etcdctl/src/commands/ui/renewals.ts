/** Returns whether Kubernetes writes this key every few seconds. */
export const isRenewal = (key: string): boolean => /\/(?:masterleases|leases\/[^/]+)\/[^/]+$/.test(key);

/** Returns whether changes call for a note that an answer about a prefix is old. Renewals would do so all the time. */
export const isWorthNoting = (keys: readonly string[], prefix: string): boolean =>
  keys.some((key) => key.startsWith(prefix) && (prefix.includes("leases/") || !isRenewal(key)));
