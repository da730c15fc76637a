/** Malformed protobuf input, or a value that its field cannot represent. */
export class WireError extends Error {
  override readonly name: string = "WireError";
}

/** The message has more fields than `Reader.limitFields()` allows. */
export class TooManyFieldsError extends WireError {
  override readonly name = "TooManyFieldsError";
}
