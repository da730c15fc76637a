// Reads and checks the certificate files given on the command line, at the same point and with the same errors as the
// Go tool.

import { badArgs, SettingError } from "@etcd-ts/cli";
import type { TlsOptions } from "@etcd-ts/client";
import { followTlsFiles, TlsFileError } from "@etcd-ts/client/net";
import { hideSecret } from "@etcd-ts/formats/secrets";
import type { TlsFiles } from "./settings.ts";

/** Returns the contents, and `reload` for commands that outlive a certificate. @throws ExitError 128 */
export function readTlsFiles({ cert, key, cacert }: TlsFiles): Pick<TlsOptions, "ca" | "cert" | "key" | "reload"> {
  if ((cert === "") !== (key === "")) {
    throw badArgs(`KeyFile and CertFile must both be present[key: ${hideSecret("key", key)}, cert: ${cert}]`);
  }
  const reload = followTlsFiles({ caFile: cacert, certFile: cert, keyFile: key });
  try {
    return { ...reload(), reload };
  } catch (error) {
    throw error instanceof TlsFileError ? new SettingError(error.goText ?? error.message) : error;
  }
}
