/** Interfaces that auth needs from other modules, and types that describe a caller. */

/** An authenticated caller, at one revision of the auth store. */
export interface Caller {
  readonly username: string;
  readonly authRevision: number;
}

/** What a request carries to identify its sender. */
export interface Credentials {
  readonly signal?: AbortSignal | undefined;
  /** Client address without the port. */
  readonly remoteHost?: string | undefined;
  /** Value of the metadata key `token`, or else `authorization`. */
  readonly token?: string | undefined;
  /** Subject CN of a verified client certificate; empty if the certificate has none. */
  readonly certCommonName?: string | undefined;
  /** The call came through the JSON gateway, whose client certificate does not identify the caller. */
  readonly isFromGateway?: boolean | undefined;
  /** The member itself is the caller and may do everything. Never set for requests from a connection. */
  readonly asRoot?: true | undefined;
  /** Who a stream or a waiting call was authenticated as; replaces the token. Never set by a client. */
  readonly authenticatedAs?: Identity | undefined;
}

/** The user of a stream or a waiting call. It outlives a token, but not the password that the token was issued for. */
export interface Identity {
  readonly username: string;
  /** Undefined if a certificate names the user. The salt also tells a user from a later one of the same name. */
  readonly passwordHash: string | undefined;
}

/** Keys attached to leases, provided by mvcc. */
export interface LeaseKeys {
  /** Returns the lowest key of the lease from `start` on, if there is one. */
  firstKeyOfLease(id: bigint, start: Uint8Array): Uint8Array | undefined;
}
