/** `1 key` or `2 keys`. */
export const keyCountText = (count: number): string => `${count} ${count === 1 ? "key" : "keys"}`;
