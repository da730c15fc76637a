/** Limits for connections and requests that apply to all protocols. */

/**
 * Timeout for detecting a connection's protocol, including the TLS handshake. The timer starts only once the port is
 * being served. Go allows the same time for the HTTP/2 preface.
 */
export const FIRST_BYTES_TIMEOUT_MS = 120_000;
/** Silence after which the kernel probes a connection, to notice clients that vanished. Go uses the same value. */
export const TCP_KEEP_ALIVE_MS = 15_000;
/** Timeout for progress within a TLS handshake. */
export const TLS_HANDSHAKE_TIMEOUT_MS = 30_000;
/**
 * Maximum unfinished TLS handshakes per port that read directly from their sockets. They can all run in one turn of
 * the event loop, at 1-2 ms each. Further connections are read through a PacedSocket.
 */
export const DIRECT_HANDSHAKES_MAX = 128;
/** Lifetime of a resumable TLS session. The certificate's expiry is not checked again within this time. */
export const TLS_SESSION_SECONDS = 300;
/**
 * Connections of one port whose protocol is not known yet; a new connection above the limit closes the oldest. Each
 * uses about 10 kB, or 60 kB during a TLS handshake, and a well-behaved client needs only milliseconds.
 */
export const UNDECIDED_CONNECTIONS_MAX = 4_096;
/** Minimum interval between log lines about refused connections of a port. */
export const FULL_WARNING_INTERVAL_MS = 60_000;
/** Time for a client to send its HTTP/1 request headers; stops clients that send them byte by byte. */
export const HTTP_HEADERS_TIMEOUT_MS = 60_000;
/**
 * Time for a client to send a non-streaming request body. Also limits how long a client may keep sending a body after
 * the response. etcd uses the same value for its peer ports.
 */
export const HTTP_BODY_TIMEOUT_MS = 5 * 60_000;
/** Interval at which Node checks open HTTP/1 connections against HTTP_HEADERS_TIMEOUT_MS. */
export const HTTP_HEADERS_CHECK_MS = 10_000;

/** Maximum length of an error text, which may quote the request. Clients drop calls with very large headers. */
export const STATUS_TEXT_CHARS_MAX = 1024;

/** Memory of a message, string or byte string in a decoded request, apart from its content. */
export const DECODED_FIELD_COST_BYTES = 128;
/** Memory of a handler that still runs after its call has ended, apart from its request. */
export const ABANDONED_CALL_COST_BYTES = 4 * 1024;
/** Share of the heap that handlers of ended calls may use. Applies separately to large and to small requests. */
export const ABANDONED_HEAP_SHARE = 1 / 16;
/** A decoded request above this size counts as large. */
export const LARGE_REQUEST_COST_BYTES = 16 * 1024;

/** How long a server that stops waits for the rest of a request. etcd waits for its request timeout. */
export const ARRIVAL_AT_STOP_MS = 1_000;
