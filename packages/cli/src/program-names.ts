// The names under which the two tools are installed, such as `etcdctl-ts` and `etcdutl-ts` beside a stock etcd. In the
// bundles, every command in a text uses them: see scripts/build/program-names.mjs.
import path from "node:path";

/** Tells the name to the `etcdutl` that `etcdctl` starts. */
const VARIABLE = "ETCDTS_PROGRAM";

const renamed = [process.argv0, process.argv[1], process.env[VARIABLE]]
  .map((file) => path.basename(file ?? "").replace(/\.(?:[cm]js|exe|cmd)$/, ""))
  .find((name) => /^\w[\w.-]*$/.test(name) && /[cu]tl/.test(name) && !/^etcd[cu]tl$/.test(name));
if (renamed !== undefined) process.env[VARIABLE] = renamed;

export const etcdctl: string = renamed?.replace(/[cu]tl/, "ctl") ?? "etcdctl";
export const etcdutl: string = renamed?.replace(/[cu]tl/, "utl") ?? "etcdutl";
