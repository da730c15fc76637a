// The ways in which date, journalctl, systemctl, kubectl and Go programs print a time.

const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAY = /^(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? /;
const CLOCK = /(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)(?: ([ap]m))?/;

/** Only names with one meaning; CST, IST and BST have several. */
const ZONES: Readonly<Record<string, string>> = {
  ...{ gmt: "z", wet: "z", west: "+01", cet: "+01", cest: "+02", eet: "+02", eest: "+03", msk: "+03", sast: "+02" },
  ...{ hkt: "+08", jst: "+09", kst: "+09", awst: "+08", aest: "+10", aedt: "+11", nzst: "+12", nzdt: "+13" },
  ...{ est: "-05", edt: "-04", cdt: "-05", mst: "-07", mdt: "-06", pst: "-08", pdt: "-07" },
};

/**
 * Rewrites a time in lower case as `2026-01-05 14:03:20 +01`; returns other text as it is.
 * @param latest a date without a year is the last such date up to this one, given as `2026-01-05`
 */
export function toIsoOrder(given: string, latest: string): string {
  const text = given
    .replace(/\s+/g, " ")
    .replace(WEEKDAY, "")
    // Go adds the zone's name to its offset, and sometimes a monotonic clock.
    .replace(/( [+-]\d{4}) [a-z+-][a-z\d]*( m=\S+)?$/, "$1")
    .replace(/^(\d{4})\/(\d\d)\/(\d\d)\b/, "$1-$2-$3")
    .replace(/ ([a-z]{3,4})(?= \d{4}$|$)/, (all, name: string) =>
      Object.hasOwn(ZONES, name) ? ` ${ZONES[name]}` : all,
    )
    .replace(CLOCK, (all, hour: string, rest: string, half?: string) =>
      half && Number(hour) <= 12 ? `${(Number(hour) % 12) + (half === "pm" ? 12 : 0)}${rest}` : all,
    );
  const {
    day,
    name,
    year,
    clock,
    zone = "",
    lateYear,
  } = /^(?<name>[a-z]{3}) (?<day>\d\d?),?(?: (?<year>\d{4}))? (?<clock>\d\S*)(?<zone> [a-z+-]\S*)?(?: (?<lateYear>\d{4}))?$/.exec(
    text.replace(/^(\d\d?) ([a-z]{3})\b/, "$2 $1"),
  )?.groups ?? {};
  const month = MONTHS.indexOf(name ?? "") + 1;
  if (month === 0) return text;
  const date = `${String(month).padStart(2, "0")}-${day!.padStart(2, "0")}`;
  const lastYear = Number(latest.substring(0, 4)) - (date > latest.substring(5, 10) ? 1 : 0);
  return `${year ?? lateYear ?? lastYear}-${date} ${clock}${zone}`;
}
