// @ts-check
/** The arguments of tsc that check all sources but the web page. A later run checks only what a change affects. */
export const TYPE_CHECK = ["-p", ".", "--incremental", "--tsBuildInfoFile", "node_modules/.cache/types.tsbuildinfo"];
