/** yaml: settings files and manifests, read as etcd and kubectl read them. */
export { CONFIG_NESTING_MAX, CONFIG_VALUES_MAX } from "./limits.ts";
export { parseYaml, type YamlNode } from "./parse.ts";
export { parseYamlAsText, type TextYaml } from "./text.ts";
