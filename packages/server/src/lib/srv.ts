/** Lookup of DNS SRV records. */
import { Resolver } from "node:dns/promises";
import { dialErrorText } from "./go-errors.ts";

export interface SrvRecord {
  readonly name: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
}

export interface SrvNames {
  resolveSrv(name: string): Promise<readonly SrvRecord[]>;
}

export const systemSrvNames: SrvNames = { resolveSrv: (name) => new Resolver().resolveSrv(name) };

/** Returns Go's text for a failed lookup of `name`. */
export function srvErrorText(name: string, error: unknown): string {
  const { code } = error as NodeJS.ErrnoException;
  const isAbsent = code === "ENOTFOUND" || code === "ENODATA";
  return `lookup ${name}: ${isAbsent ? "no such host" : dialErrorText(error)}`;
}
