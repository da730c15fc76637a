import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";

const DAY_MS = 86_400_000;
const PROBLEM_DAYS = 7;
const NOTICE_DAYS = 30;
/** Short-lived certificates are renewed often, so they are reported only in the last part of their lifetime. */
const REMAINING_SHARE = 0.25;

/** Finds certificates that have expired or will soon. */
export const checkCertificates = ({ certificates, nowMs }: Examination): readonly Finding[] =>
  certificates.flatMap(({ title, member, validFromMs, validToMs, command: next }): Finding[] => {
    const finding = { step: "certificate", severity: "problem", member, source: "the certificate", next } as const;
    const date = new Date(validToMs).toISOString().slice(0, 10);
    if (nowMs >= validToMs) return [{ ...finding, text: `the ${title} expired on ${date}` }];
    if (nowMs < validFromMs) {
      return [{ ...finding, text: `the ${title} is not valid before ${new Date(validFromMs).toISOString()}` }];
    }
    const days = (validToMs - nowMs) / DAY_MS;
    if (days >= NOTICE_DAYS || validToMs - nowMs >= (validToMs - validFromMs) * REMAINING_SHARE) return [];
    const severity = days < PROBLEM_DAYS ? "problem" : "notice";
    return [{ ...finding, severity, text: `the ${title} expires in ${Math.floor(days)} days, on ${date}` }];
  });
