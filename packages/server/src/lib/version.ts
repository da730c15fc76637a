/** The etcd release that the programs report by default; clients and peers compare this version. */
export const ETCD_VERSION = "3.5.36";

declare const __ETCD_TS_VERSION__: string | undefined;

/** Version of this package, set by the build; `dev` if run from source. */
export const OWN_VERSION: string = typeof __ETCD_TS_VERSION__ === "string" ? __ETCD_TS_VERSION__ : "dev";
