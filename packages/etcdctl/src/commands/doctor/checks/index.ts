// Each check returns the problems that it finds in the measurements of a cluster.
import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";
import { checkAlarms } from "./alarms.ts";
import { checkCertificates } from "./certificates.ts";
import { checkClocks } from "./clock.ts";
import { checkConnections } from "./connections.ts";
import { checkDurations } from "./durations.ts";
import { checkLag } from "./lag.ts";
import { checkLeaderChanges } from "./leader-changes.ts";
import { checkNetwork } from "./network.ts";
import { checkQuorum } from "./quorum.ts";
import { checkReads } from "./reads.ts";
import { checkRequests } from "./requests.ts";
import { checkSpace } from "./space.ts";
import { checkVersions } from "./versions.ts";

export const checks: readonly ((examination: Examination) => readonly Finding[])[] = [
  checkQuorum,
  checkConnections,
  checkAlarms,
  checkCertificates,
  checkSpace,
  checkDurations,
  checkNetwork,
  checkReads,
  checkRequests,
  checkLeaderChanges,
  checkLag,
  checkClocks,
  checkVersions,
];
