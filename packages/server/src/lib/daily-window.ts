const WINDOW = /^(\d\d?):([0-5]\d)\s*-\s*(\d\d?):([0-5]\d)(?:\s+(\S+))?$/;
const DAY_MINUTES = 24 * 60;
const HOUR_MS = 3_600_000;

/**
 * Parses `22:00-04:00 Europe/Berlin` into a test of a time; the default zone is UTC. The window follows the zone's
 * clocks. What they skip of it in spring is made up for in the hour after the change.
 */
export function parseDailyWindow(text: string): (timeMs: number) => boolean {
  const [, fromHour, fromMinute, toHour, toMinute, timeZone = "UTC"] = WINDOW.exec(text.trim()) ?? [];
  const from = Number(fromHour) * 60 + Number(fromMinute);
  const to = Number(toHour) * 60 + Number(toMinute);
  if (!(from < DAY_MINUTES && to <= DAY_MINUTES && from !== to)) {
    throw new Error(`${JSON.stringify(text)} is not a daily window such as "22:00-04:00 Europe/Berlin"`);
  }
  let format: Intl.DateTimeFormat;
  try {
    format = new Intl.DateTimeFormat("en-GB", { timeZone, hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
  } catch {
    throw new Error(`${JSON.stringify(timeZone)} is not a time zone such as "UTC" or "Europe/Berlin"`);
  }
  const minuteOf = (timeMs: number): number => {
    const [hour, minute] = format.format(timeMs).split(":");
    return Number(hour) * 60 + Number(minute);
  };
  const contains = (minute: number): boolean =>
    from < to ? minute >= from && minute < to : minute >= from || minute < to;
  return (timeMs) => {
    if (contains(minuteOf(timeMs))) return true;
    // What the clocks would show had they not been set forward within the last hour.
    const unchanged = (minuteOf(timeMs - HOUR_MS) + 60) % DAY_MINUTES;
    return contains(unchanged) && (minuteOf(timeMs) - unchanged + DAY_MINUTES) % DAY_MINUTES <= 60;
  };
}
