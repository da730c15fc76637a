export { ownAddresses } from "./addresses.ts";
export { ignoreUnusedSignals } from "./signals.ts";
