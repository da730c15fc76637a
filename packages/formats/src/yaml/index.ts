/** yaml: settings files and manifests, read as etcd and kubectl read them. */
export { parseYaml, type YamlNode } from "./parse.ts";
export { parseYamlAsText, type TextYaml } from "./text.ts";
