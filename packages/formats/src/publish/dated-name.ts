/** Returns a name such as `member.replaced-20260105T140320Z`, which sorts by time. */
export const datedName = (prefix: string, nowMs: number): string =>
  `${prefix}${new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, "")}`;
