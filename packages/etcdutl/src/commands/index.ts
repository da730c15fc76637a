// The commands of the program. A new command needs a line here.
export { backup } from "./backup.ts";
export { check } from "./check.ts";
export { defrag } from "./defrag.ts";
export { diff } from "./diff.ts";
export { exportKeys } from "./export.ts";
export { get } from "./get.ts";
export { hashKv } from "./hashkv.ts";
export { help } from "./help.ts";
export { history } from "./history.ts";
export { inspect } from "./inspect.ts";
export { ls } from "./ls.ts";
export { migrate } from "./migrate.ts";
export { salvage } from "./salvage/index.ts";
export { snapshot } from "./snapshot/index.ts";
export { space } from "./space.ts";
export { verify } from "./verify.ts";
export { version } from "./version.ts";
