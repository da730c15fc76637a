/** Elections and locks use leases of seconds. A longer one usually just lets data expire. */
export const SHORT_LEASE_SECONDS_MAX = 300;
