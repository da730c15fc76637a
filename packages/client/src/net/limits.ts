/** Size of a file with certificates or keys. A system's bundle of CAs has about 250 KB. */
export const PEM_FILE_BYTES_MAX = 4 * 1024 * 1024;
/** Size of a file with revocation lists: about 300,000 entries in PEM. */
export const CRL_FILE_BYTES_MAX = 16 * 1024 * 1024;

/** HTTP/2 receive window of a client's streams and connections: the size to which grpc-go grows it on a long link. */
export const CLIENT_WINDOW_BYTES = 16 * 1024 * 1024;

/** Signatures checked for one chain, as in Go. */
export const SIGNATURE_CHECKS_MAX = 100;
/** Intermediate certificates taken from one peer. */
export const PRESENTED_INTERMEDIATES_MAX = 8;
/** Intermediate certificates of accepted chains that are remembered. */
export const KNOWN_INTERMEDIATES_MAX = 64;

/** Time for one name server to answer. */
export const DNS_TIMEOUT_MS = 2000;
/** Wait for the addresses of the other IP version, once those of one have arrived. */
export const DNS_OTHER_FAMILY_MS = 50;

/** Time for a proxy to open a tunnel; grpc-go's limit for a connection attempt. */
export const TUNNEL_TIMEOUT_MS = 20_000;
