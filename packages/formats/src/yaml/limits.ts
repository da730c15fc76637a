/** Levels of nested lists and maps in a config file; settings need three. */
export const CONFIG_NESTING_MAX = 64;
/** Values in a config file, counting those behind an alias at each use. All flags together need 400. */
export const CONFIG_VALUES_MAX = 10_000;
