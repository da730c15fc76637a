/** Returns whether Kubernetes writes this key every few seconds. */
export const isRenewal = (key: string): boolean => /\/(?:masterleases|leases\/[^/]+)\/[^/]+$/.test(key);
