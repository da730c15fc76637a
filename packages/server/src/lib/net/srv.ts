/** Lookup of DNS SRV records. */
import type { SrvRecord } from "node:dns";
import { machineNames } from "@etcd-ts/client/net";
import { dialErrorText } from "../go-errors.ts";

export type { SrvRecord };

export interface SrvNames {
  resolveSrv(name: string): Promise<readonly SrvRecord[]>;
}

export const systemSrvNames: SrvNames = { resolveSrv: (name) => machineNames.resolveSrv(name) };

/** Returns Go's text for a failed lookup of `name`. */
export function srvErrorText(name: string, error: unknown): string {
  const { code } = error as NodeJS.ErrnoException;
  const isAbsent = code === "ENOTFOUND" || code === "ENODATA";
  return `lookup ${name}: ${isAbsent ? "no such host" : dialErrorText(error)}`;
}
