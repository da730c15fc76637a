/** The etcd release that the programs report by default; clients and peers compare this version. */
export const ETCD_VERSION = "3.5.36";

/** The release that a member reports while it acts as etcd 3.6. */
export const ETCD_3_6_VERSION = "3.6.14";

/** Values of `--emulated-version`. With `auto`, a member acts as 3.6 in a 3.6 cluster, and otherwise as 3.5. */
export const EMULATED_VERSIONS = ["auto", "3.5", "3.6"] as const;
export type EmulatedVersion = (typeof EMULATED_VERSIONS)[number];

declare const __ETCD_TS_VERSION__: string | undefined;

/** Version of this package, set by the build; `dev` if run from source. */
export const OWN_VERSION: string = typeof __ETCD_TS_VERSION__ === "string" ? __ETCD_TS_VERSION__ : "dev";
