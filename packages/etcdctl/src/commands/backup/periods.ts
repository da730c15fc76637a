// The calendar periods by which bases are kept, in the time zone of this machine.

export interface Period {
  readonly name: string;
  readonly unit: string;
  /** Returns the same text for all times within one period. */
  idOf(time: Date): string;
}

const dayOf = (time: Date): string => time.toDateString();
const mondayOf = (time: Date): Date =>
  new Date(time.getFullYear(), time.getMonth(), time.getDate() - ((time.getDay() + 6) % 7));

export const PERIODS: readonly Period[] = [
  { name: "hourly", unit: "hour", idOf: (time) => `${dayOf(time)} ${time.getHours()}` },
  { name: "daily", unit: "day", idOf: dayOf },
  { name: "weekly", unit: "week", idOf: (time) => dayOf(mondayOf(time)) },
  { name: "monthly", unit: "month", idOf: (time) => `${time.getFullYear()} ${time.getMonth()}` },
  { name: "yearly", unit: "year", idOf: (time) => String(time.getFullYear()) },
];
