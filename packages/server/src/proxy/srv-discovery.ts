/** Finds the members of a cluster through the SRV records of a domain, for `etcd gateway` and `etcd grpc-proxy`. */
import type { Flags } from "@etcd-ts/cli";
import { dial } from "@etcd-ts/client/net";
import { dialErrorText, verifyErrorText } from "../lib/go-errors.ts";
import type { Logger } from "../lib/log.ts";
import { type SrvNames, srvErrorText } from "../lib/net/srv.ts";
import { createTlsDialler, type TlsDialler } from "../rpc/index.ts";
import { StartError } from "./subcommand.ts";
import type { Target } from "./tcp-proxy.ts";

const DIAL_TIMEOUT_MS = 5000;

/** Member found in the records. */
export interface SrvTarget extends Target {
  readonly url: string;
}

/**
 * Returns the members of the domain in `--discovery-srv`; none if it is not set. Unless `--insecure-discovery` is set,
 * only `https` endpoints that complete a TLS handshake are used.
 *
 * @param caFlag name of the flag with the CAs of these endpoints
 */
export async function discoverMembers(
  flags: Flags,
  caFlag: string,
  names: SrvNames,
  logger: Logger,
): Promise<readonly SrvTarget[]> {
  const domain = flags.string("discovery-srv");
  if (domain === "") return [];
  const suffix = flags.string("discovery-srv-name") === "" ? "" : `-${flags.string("discovery-srv-name")}`;
  const found: SrvTarget[] = [];
  const failures: string[] = [];
  for (const [scheme, service] of [
    ["https", "etcd-client-ssl"],
    ["http", "etcd-client"],
  ] as const) {
    const record = `_${service}${suffix}._tcp.${domain}`;
    try {
      const records = (await names.resolveSrv(record)).toSorted((a, b) => a.priority - b.priority);
      for (const { name, port, priority, weight } of records) {
        const host = name.replace(/\.$/, "");
        found.push({ url: `${scheme}://${host}:${port}`, host, port, priority, weight });
      }
    } catch (error) {
      failures.push(srvErrorText(record, error));
    }
  }
  if (failures.length === 2) throw new StartError(`dns lookup errors: ${failures.join(" and ")}\n`, true);
  const server = { "srv-server": domain };
  const endpoints = found.map(({ url }) => url);
  logger.info("discovered cluster from SRV", { ...server, endpoints });
  if (flags.bool("insecure-discovery")) return found;
  logger.info("validating discovered SRV endpoints", { ...server, endpoints });
  const { valid, error } = await validate(found, domain, flags.string(caFlag), logger);
  const validEndpoints = valid.map(({ url }) => url);
  if (error !== undefined) {
    logger.warn("failed to validate discovered endpoints", { ...server, endpoints: validEndpoints, error });
  } else {
    logger.info("using validated discovered SRV endpoints", { ...server, endpoints: validEndpoints });
  }
  return valid;
}

async function validate(
  found: readonly SrvTarget[],
  serverName: string,
  trustedCaFile: string,
  logger: Logger,
): Promise<{ readonly valid: readonly SrvTarget[]; readonly error: string | undefined }> {
  let tls: TlsDialler;
  try {
    tls = createTlsDialler(
      {
        ...{ certFile: "", keyFile: "", clientCertFile: "", clientKeyFile: "", trustedCaFile, serverName },
        ...{ allowedCns: [], allowedHostnames: [], cipherSuites: [], minVersion: "", maxVersion: "" },
        skipsVerification: false,
      },
      logger,
    );
  } catch (error) {
    return { valid: [], error: (error as Error).message };
  }
  const problems = await Promise.all(
    found.map(async (target) => {
      if (!target.url.startsWith("https://")) return `${JSON.stringify(target.url)} is insecure`;
      try {
        (await dial(target, { tls, signal: AbortSignal.timeout(DIAL_TIMEOUT_MS) })).destroy();
        return undefined;
      } catch (error) {
        return `${JSON.stringify(target.url)} failed to dial (${failureText(error)})`;
      }
    }),
  );
  const valid = found.filter((_, i) => problems[i] === undefined);
  const errors = problems.filter((problem) => problem !== undefined);
  return { valid, error: errors.length === 0 ? undefined : errors.join(",") };
}

function failureText(error: unknown): string {
  const { syscall, message, code, name } = error as NodeJS.ErrnoException;
  if (name === "TimeoutError") return "i/o timeout";
  return syscall === undefined ? verifyErrorText({ code, message }) : dialErrorText(error);
}
