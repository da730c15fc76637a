/**
 * How all programs reach a host and whom they trust, where Node's defaults differ from Go's. One file decides each
 * matter: trust.ts, pem.ts, address.ts, endpoint.ts, proxy.ts and dns.ts.
 */
export { alternativeNames, canonicalIp, isCertificateFor, isLoopback, listenHost } from "./address.ts";
export { Certificate } from "./certificate.ts";
export { allowsUsage, checkAny, type Usage, verifyChain } from "./chain.ts";
export { ClientTls, type ClientTlsSettings, clientTlsOf, type TlsOptions } from "./client-tls.ts";
export { privateKeyOf } from "./credentials.ts";
export { DerReader, Tag } from "./der.ts";
export { connectDirectly, dial, establish, proxyOf, useOwnProxy } from "./dial.ts";
export { machineNames, type NameSources, Names } from "./dns.ts";
export { type Endpoint, endpointKey, hostAndPort, parseEndpoint, type TcpAddress } from "./endpoint.ts";
export { httpGet } from "./http-get.ts";
export { CLIENT_WINDOW_BYTES, CRL_FILE_BYTES_MAX, PEM_FILE_BYTES_MAX } from "./limits.ts";
export { derBlocks, describeContent, fileError, pemBlocks, type TlsFile, TlsFileError, toPem } from "./pem.ts";
export { CAUSE_HEADER } from "./proxy.ts";
export { secureContextOf } from "./secure-context.ts";
export { cacheLast, followFile, followTlsFiles, readTlsFile, type TlsMaterial, type TlsPaths } from "./tls-files.ts";
export { Trust } from "./trust.ts";
