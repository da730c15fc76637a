/** TLS files for connections that the server opens as a client of another cluster. */
import { createSecureContext } from "node:tls";
import { readPem } from "./tls.ts";

/** Reads the configured files ("" means unset). Throws if one is invalid or the key does not match the certificate. */
export function readClientTls({
  caFile,
  certFile,
  keyFile,
}: Readonly<Record<"caFile" | "certFile" | "keyFile", string>>) {
  const options = {
    ...(caFile === "" ? {} : { ca: readPem(caFile) }),
    ...(certFile === "" && keyFile === "" ? {} : { cert: readPem(certFile), key: readPem(keyFile) }),
  };
  try {
    createSecureContext(options);
  } catch (error) {
    const files = `cert = ${certFile}, key = ${keyFile}, trusted-ca = ${caFile}`;
    throw new Error(`invalid TLS files: ${files}: ${(error as Error).message}`, { cause: error });
  }
  return options;
}
