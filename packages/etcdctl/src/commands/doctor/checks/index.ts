// Each check returns the problems that it finds in the measurements of a cluster.
import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";
import { checkCertificates } from "./certificates.ts";
import { checkClocks } from "./clock.ts";
import {
  checkConnections,
  checkLag,
  checkLeaderChanges,
  checkListing,
  checkPeerUrls,
  checkQuorum,
  checkVersions,
} from "./cluster.ts";
import { checkData } from "./data.ts";
import { checkDisk } from "./disk.ts";
import { checkDurations, checkReads } from "./latency.ts";
import { checkNetwork } from "./network.ts";
import { checkForceFlag, checkIssuers, checkUnfitCertificates } from "./next-start.ts";
import { checkFormerMembers } from "./former-members.ts";
import { checkPeerLinks } from "./peer-links.ts";
import { checkRestore } from "./restored.ts";
import { checkRestoredData } from "./restored-data.ts";
import { checkSides } from "./sides.ts";
import { checkAlarms } from "./alarms.ts";
import { checkDamage, checkQuotas, checkRequests, checkSpace } from "./storage.ts";
import { checkDowngrade, checkStorageVersions, checkTargetVersion } from "./version-change.ts";

export const checks: readonly ((examination: Examination) => readonly Finding[])[] = [
  checkRestoredData,
  checkSides,
  checkRestore,
  checkQuorum,
  checkConnections,
  checkListing,
  checkPeerUrls,
  checkPeerLinks,
  checkFormerMembers,
  checkAlarms,
  checkData,
  checkDamage,
  checkCertificates,
  checkUnfitCertificates,
  checkIssuers,
  checkForceFlag,
  checkSpace,
  checkQuotas,
  checkDisk,
  checkDurations,
  checkNetwork,
  checkReads,
  checkRequests,
  checkLeaderChanges,
  checkLag,
  checkClocks,
  checkVersions,
  checkDowngrade,
  checkStorageVersions,
  checkTargetVersion,
];
