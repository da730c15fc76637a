/** Size of a config file. etcd's sample, with all its comments, has 4 KB. */
export const CONFIG_FILE_BYTES_MAX = 256 * 1024;
