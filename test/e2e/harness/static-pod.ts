/** Returns a manifest like kubeadm's, which mounts each directory under its own name. */
export function staticPod(flags: Readonly<Record<string, string>>, directories: readonly string[] = []): string {
  const container = {
    command: ["program", ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)],
    volumeMounts: directories.map((mountPath, i) => ({ name: `v${i}`, mountPath })),
  };
  const volumes = directories.map((path, i) => ({ name: `v${i}`, hostPath: { path } }));
  return JSON.stringify({ spec: { containers: [container], volumes } });
}
