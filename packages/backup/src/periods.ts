// The calendar by which moments are kept, in the time zone of this machine.

const midnight = (time: Date, daysBack = 0): number =>
  new Date(time.getFullYear(), time.getMonth(), time.getDate() - daysBack).getTime();

/** For each rule: the start of the hour, day, week, month or year that has a time. Weeks begin on Monday. */
export const START_OF = {
  hourly: (time: Date) => time.getTime() - (time.getMinutes() * 60 + time.getSeconds()) * 1000 - time.getMilliseconds(),
  daily: (time: Date) => midnight(time),
  weekly: (time: Date) => midnight(time, (time.getDay() + 6) % 7),
  monthly: (time: Date) => midnight(time, time.getDate() - 1),
  yearly: (time: Date) => new Date(time.getFullYear(), 0).getTime(),
};

export type CalendarRule = keyof typeof START_OF;
