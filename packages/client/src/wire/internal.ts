/** What our own packages need of this module. The published package does not contain this entry. */
export { CLOSED_BY_SERVER, isDisguisedClose, NOT_CONNECTED, outcomeOf, REFUSED_STREAM } from "./closed-stream.ts";
export { codeName, errorTable, etcdErrorFromStatus } from "./errors.ts";
export { EMPTY_BYTES, NESTING_MAX, Reader } from "./reader.ts";
export { retryPolicy } from "./retry-policy.ts";
export { type Codec, decodeWith, type EnumInfo, encodeWith, type Init, readAgain } from "./runtime.ts";
export { bytesString, stringBytes } from "./strings.ts";
export { cancelReasonOf, refusedWatch } from "./watch-replies.ts";
export { TooManyFieldsError } from "./wire-error.ts";
export { Writer } from "./writer.ts";
