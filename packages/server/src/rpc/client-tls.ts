/** TLS files for connections that the server opens as a client of another cluster. */
import { followTlsFiles, type TlsMaterial, type TlsPaths } from "@etcd-ts/client/net";
import type { Logger } from "../lib/log.ts";

/** Follows the files like `followTlsFiles()`, and logs a CA file that has become unusable. */
export function followWithLog(paths: TlsPaths, logger: Logger | undefined): () => TlsMaterial {
  return followTlsFiles(paths, (error) =>
    logger?.warn("failed to reload the CA file; keeping its last content", { error }),
  );
}

/** Reads the configured files ("" means unset). Throws if one is invalid or the key does not match the certificate. */
export function readClientTls(paths: TlsPaths, logger?: Logger): TlsMaterial & { readonly reload: () => TlsMaterial } {
  const reload = followWithLog(paths, logger);
  return { ...reload(), reload };
}
