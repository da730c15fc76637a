// Not one of Go's texts, but one that the server and etcdutl have in common.

/** Returns one line in place of the long error of loading lmdb's native module; undefined for any other error. */
export function lmdbErrorText(
  { message }: Error,
  platform = `${process.platform}-${process.arch}`,
): string | undefined {
  const glibc = /version `GLIBC_([\d.]+)' not found/.exec(message)?.[1];
  if (glibc) return `lmdb from npm needs glibc ${glibc}: install the standalone archive or the .rpm, which need 2.28`;
  if (message.includes("failed to map segment from shared object")) {
    return (
      "cannot load lmdb's native module: if node_modules is on a file system mounted noexec, install elsewhere; " +
      "otherwise raise the limit on memory"
    );
  }
  // The package is optional, so npm leaves all of it out if its install script finds no native module.
  if (!/^(?:No native build was found|Cannot find (?:module|package) 'lmdb')/.test(message)) return undefined;
  if (platform === "win32-arm64") {
    return "lmdb has no native module for Windows on ARM: use Node for x64, which Windows emulates, and install again with it";
  }
  return `lmdb has no native module for ${platform} in node_modules: install again on this machine, with access to the registry and without --omit=optional`;
}
