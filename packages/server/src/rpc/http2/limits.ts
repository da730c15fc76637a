/** Limits for one HTTP/2 connection. Well-behaved clients stay far below them; each prevents one kind of abuse. */

/** Receive window of a connection. */
export const CONNECTION_WINDOW_BYTES = 4 * 1024 * 1024;
/** Receive window of a stream. Larger messages need further window updates. */
export const STREAM_WINDOW_BYTES = 512 * 1024;
/** Consumed bytes after which the server sends a WINDOW_UPDATE. */
export const WINDOW_RETURN_BYTES = STREAM_WINDOW_BYTES / 4;
/** Request bytes buffered for all streams of a connection, because the message is incomplete or not read yet. */
export const RECEIVE_BUFFER_BYTES_MAX = 64 * 1024 * 1024;
/** Approximate memory of an open stream and its handler, without its headers. */
export const STREAM_COST_BYTES = 16 * 1024;
/** Streams of a closed connection that are ended in one slice; each takes about 30 µs. */
export const STREAMS_ENDED_PER_SLICE = 64;
/** Encoded size of one header block, HEADERS and CONTINUATION frames together. */
export const HEADER_BLOCK_BYTES_MAX = 64 * 1024;
/** Decoded size of one header block, computed as in RFC 9113 section 6.5.2; announced in SETTINGS. */
export const HEADER_LIST_BYTES_MAX = 64 * 1024;
/** CONTINUATION frames of one header block. */
export const CONTINUATIONS_MAX = 16;

/** Requests that a client may reset right after sending them, before they are answered (token bucket size). */
export const RESETS_BURST = 1_000;
/** Refill rate for RESETS_BURST. A rapid reset attack (CVE-2023-44487) empties the bucket and ends the connection. */
export const RESETS_PER_SECOND = 200;
/** A request that was open for longer (deadline exceeded, watch canceled) does not count as a rapid reset. */
export const RAPID_RESET_MS = 20;
/**
 * Token bucket size for frames that make no progress: SETTINGS, PRIORITY, GOAWAY, PING acks, empty DATA, frames of
 * unknown types or on closed streams, refused streams, and WINDOW_UPDATE for more than was sent.
 */
export const IDLE_FRAMES_BURST = 10_000;
/** Refill rate for IDLE_FRAMES_BURST. Each answered request also adds one token. */
export const IDLE_FRAMES_PER_SECOND = 1_000;
/** A SETTINGS frame that changes the stream windows costs one extra idle-frame token per this many open streams. */
export const STREAMS_PER_IDLE_FRAME = 100;

/** Early pings allowed before the client gets GOAWAY (as in grpc-go). */
export const PING_STRIKES_MAX = 2;
/** Minimum interval of pings on a connection without streams (as in grpc-go). */
export const IDLE_PING_INTERVAL_MS = 2 * 60 * 60 * 1000;

/** Bytes of one stream waiting for flow control or the socket before its handler has to pause. */
export const STREAM_QUEUE_BYTES = 64 * 1024;
/** Bytes in the socket's queue above which streams have to wait. */
export const SOCKET_QUEUE_BYTES = 1024 * 1024;
/** Unsent bytes above which the server stops reading from a client that does not read its responses. */
export const UNSENT_BYTES_MAX = 4 * SOCKET_QUEUE_BYTES;

/** Time for a client to send its preface and SETTINGS. */
export const HANDSHAKE_TIMEOUT_MS = 120_000;
/** Time for a client to close its side after the server has sent GOAWAY and closed its own. */
export const LINGER_TIMEOUT_MS = 5_000;
