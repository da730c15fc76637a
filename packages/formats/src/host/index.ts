export { ownAddresses } from "./addresses.ts";
export { ignoreUnusedSignals } from "./signals.ts";
export { SHORT_LEASE_SECONDS_MAX } from "./short-leases.ts";
