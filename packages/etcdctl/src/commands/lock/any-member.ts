// Lets the lock outlive the members at its endpoints, which its own command may stop.
import type { Client, Session } from "@etcd-ts/client";
import { RENEWALS_PER_TTL } from "@etcd-ts/client/internal";
import { OtherMembers } from "../../members/other-members.ts";
import type { Connected, CtlClient } from "../../context.ts";

const POLL_MS = 100;
/** A renewal is overdue if it is late by this share of the TTL. */
const LATE_SHARE = 0.1;

/** Learns the other members, and turns to them once a renewal has failed or is overdue. */
export async function renewThroughAnyMember(
  { client, clusterChoice, tls, timeoutMs }: Connected<CtlClient>,
  { leaseState, ttlSeconds }: Session,
): Promise<Disposable | undefined> {
  if (!clusterChoice) return undefined;
  // `connectFully` always opens the library's client.
  const others = new OtherMembers(client as Client, clusterChoice, tls !== undefined);
  // A user who may not list the members still gets the lock.
  await others.read({ timeoutMs }).catch(() => {});

  const { ttlMs = ttlSeconds * 1000, renewalsPerTtl = RENEWALS_PER_TTL } = leaseState;
  const leftMsMin = ttlMs * (1 - 1 / renewalsPerTtl - LATE_SHARE);
  const timer = setInterval(() => {
    if (leaseState.lastError === undefined && leaseState.expiresAtMs - performance.now() > leftMsMin) return;
    clearInterval(timer);
    others.add();
  }, POLL_MS);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}
