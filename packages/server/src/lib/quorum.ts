/** Returns the size of the smallest majority of `voters` members. */
export const quorumOf = (voters: number): number => Math.floor(voters / 2) + 1;
