// Not one of Go's texts, but one that the server and etcdutl have in common.

/** Returns one line in place of the long error of loading lmdb's native module; undefined for any other error. */
export function lmdbErrorText({ message }: Error): string | undefined {
  const glibc = /version `GLIBC_([\d.]+)' not found/.exec(message)?.[1];
  if (glibc) return `lmdb from npm needs glibc ${glibc}: install the standalone archive or the .rpm, which need 2.28`;
  if (message.includes("failed to map segment from shared object")) {
    return (
      "cannot load lmdb's native module: if node_modules is on a file system mounted noexec, install elsewhere; " +
      "otherwise raise the limit on memory"
    );
  }
  if (!message.startsWith("No native build was found")) return undefined;
  return (
    `lmdb has no native module for ${process.platform}-${process.arch} in node_modules: install again on this ` +
    "machine, without --omit=optional"
  );
}
