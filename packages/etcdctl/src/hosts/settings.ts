import type { KubernetesJson } from "@etcd-ts/kubernetes";
import type { Host } from "./ssh.ts";

/** Reads a YAML file on a host, with all values as text. Returns undefined if it is missing, and null if it is no YAML. */
export async function readYaml(host: Host, file: string): Promise<KubernetesJson | undefined> {
  const text = await host.read(file);
  if (text === undefined) return undefined;
  const { parse } = await import("yaml");
  try {
    return parse(text, { schema: "failsafe", uniqueKeys: false, logLevel: "error" }) ?? null;
  } catch {
    // The parser's message would quote the file, which may have passwords.
    return null;
  }
}
