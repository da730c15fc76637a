// What the browser's part of the web page takes from `etcdctl ui`: the types of its calls, and three functions.
export { formatMs } from "../commands/doctor/finding.ts";
export type { Layout } from "../commands/edit/layout.ts";
export { isWorthNoting } from "../commands/ui/renewals.ts";
export type { Calls } from "../commands/ui/serve.ts";
export { markSpaces } from "../commands/ui/spaces.ts";
