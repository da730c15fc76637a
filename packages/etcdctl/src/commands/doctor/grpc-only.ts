// With --listen-client-http-urls, a member's client port has none of the pages that `doctor` reads.
import type { MemberMeasurements } from "./measurements.ts";

/** Returns one line for all members whose port serves only gRPC, or none. */
export function uncheckedPages(members: readonly MemberMeasurements[], { needsSettings = false } = {}): string[] {
  const affected = members.filter(({ servesOnlyGrpc }) => servesOnlyGrpc);
  if (affected.length === 0) return [];

  const lacksMetrics = affected.some(({ metrics }) => !metrics);
  const subjects = [...(lacksMetrics ? ["metrics"] : []), ...(needsSettings ? ["flags and v2 API"] : [])];
  const advice = lacksMetrics ? "; name the metrics pages with --metrics-urls" : "";
  return [
    `${subjects.join(", ")} of ${affected.map(({ name }) => name).join(", ")}: the client port serves only gRPC${advice}`,
  ];
}
