import type { Certificate, Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";

const DAY_MS = 86_400_000;
const PROBLEM_DAYS = 7;
const NOTICE_DAYS = 30;
/** Short-lived certificates are renewed often, so they are reported only in the last part of their lifetime. */
const REMAINING_SHARE = 0.25;

/** Most chains share their CA. */
const isFirstMention = (
  { isAuthority, title, validToMs }: Certificate,
  at: number,
  all: readonly Certificate[],
): boolean => !isAuthority || all.findIndex((other) => other.title === title && other.validToMs === validToMs) === at;

/** Finds certificates that have expired or will soon. A CA is only a notice, because the members may trust a renewed one. */
export const checkCertificates = ({ certificates, nowMs }: Examination): readonly Finding[] =>
  certificates
    .filter(isFirstMention)
    .flatMap(({ title, isAuthority, member, validFromMs, validToMs, command: next }): Finding[] => {
      const worst = isAuthority ? "notice" : "problem";
      const finding = { step: "certificate", severity: worst, member, source: "the certificate", next } as const;
      const date = new Date(validToMs).toISOString().slice(0, 10);
      if (nowMs >= validToMs) return [{ ...finding, text: `the ${title} expired on ${date}` }];
      if (nowMs < validFromMs) {
        return [{ ...finding, text: `the ${title} is not valid before ${new Date(validFromMs).toISOString()}` }];
      }
      const days = (validToMs - nowMs) / DAY_MS;
      if (days >= NOTICE_DAYS || validToMs - nowMs >= (validToMs - validFromMs) * REMAINING_SHARE) return [];
      const severity = days < PROBLEM_DAYS ? worst : "notice";
      return [{ ...finding, severity, text: `the ${title} expires in ${Math.floor(days)} days, on ${date}` }];
    });
