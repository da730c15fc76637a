// Bounds on compressed and archived input. docs/reference/limits.md lists them; a test compares the two.

/** Size that the first pages of a compressed or piped database may declare. */
export const UNPACKED_BYTES_MAX = 256 * 2 ** 30;
/** Data after the declared end of a database or of a tar archive. bbolt allocates at most 16 MiB ahead. */
export const TRAILING_BYTES_MAX = 64 * 2 ** 20;
/** Total size of the other files in a tar archive, which must be decompressed to be skipped. */
export const SKIPPED_BYTES_MAX = 16 * 2 ** 30;
/** Compressions and archives around a database; tar.gz counts as two. */
export const LAYERS_MAX = 4;
/** Files and folders in all archives of one input. */
export const ARCHIVE_ENTRIES_MAX = 10_000;
/** The headers of one file in a tar archive, with its long name and extended attributes. */
export const TAR_HEADER_BYTES_MAX = 256 * 1024;
/** For `salvage`: the start of a stream without meta pages, which must have some other page. */
export const HEADLESS_BYTES_MAX = 8 * 2 ** 20;
