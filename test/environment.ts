/** The environment of all tests, which must not depend on the shell that has started them. */
import path from "node:path";

/** What npm needs to reach its registry. Node would parse the extra certificates at each start of a program. */
const FOR_REGISTRY = /^(?:(?:https?|all|no)_proxy|NODE_EXTRA_CA_CERTS|HOME|USERPROFILE)$/i;

const REMOVED: readonly RegExp[] = [
  FOR_REGISTRY,
  /^(?:grpc_|no_grpc_proxy$|NODE_USE_ENV_PROXY$|NODE_TLS_REJECT_UNAUTHORIZED$)/i,
  /^(?:ETCD|ETCDCTL|ETCDUTL|AWS|MINIO|OTEL|GOFAIL)_/,
  /^(?:KUBECONFIG|KUBERNETES_\w+|GODEBUG|NOTIFY_SOCKET|JOURNAL_STREAM|MSYSTEM|SUDO_\w+|XDG_\w+_HOME)$/,
  /^(?:NO_COLOR|FORCE_COLOR|CLICOLOR\w*|COLORTERM|NODE_DISABLE_COLORS|COLUMNS|LINES|EDITOR|VISUAL|PAGER)$/,
  /^(?:LC_\w+|LANGUAGE)$/,
];

/** Variables that configure the tests, and not the programs. */
const OF_TESTS = /^ETCD_(?:TS_(?!S3_|STACK$)|REAL_|TEST_BIN$|RAFT_TESTDATA$|MIXED_KILLS$|VERIFY$)/;

/** Holds the caller's variables of {@link FOR_REGISTRY}, as JSON. */
const SAVED = "REGISTRY_ENVIRONMENT";

/** Changes the caller's variables into those of the tests. */
export function isolate(env: NodeJS.ProcessEnv, folders: { readonly temporary: string; readonly home: string }): void {
  env[SAVED] ??= JSON.stringify(Object.fromEntries(Object.entries(env).filter(([name]) => FOR_REGISTRY.test(name))));
  for (const name of Object.keys(env)) {
    if (!OF_TESTS.test(name) && REMOVED.some((pattern) => pattern.test(name))) delete env[name];
  }

  for (const name of ["TMPDIR", "TMP", "TEMP"]) env[name] = folders.temporary;
  for (const name of ["HOME", "USERPROFILE"]) env[name] = folders.home;
  // Hides the developer's etcdctl contexts, even from a script that gets the real home for npm.
  env["XDG_CONFIG_HOME"] = path.join(folders.home, ".config");
  env["LANG"] = process.platform === "darwin" ? "en_US.UTF-8" : "C.UTF-8";
  env["TERM"] = "xterm";
  env["TZ"] = "UTC";

  // The `node` of a version manager may be a script that looks for its settings in the home directory.
  const nodeFolder = path.dirname(process.execPath);
  const searched = env["PATH"]?.split(path.delimiter) ?? [];
  if (!searched.includes(nodeFolder)) env["PATH"] = [nodeFolder, ...searched].join(path.delimiter);
}

/** Returns the variables with which npm reaches its registry. Members on loopback are still reached directly. */
export function registryEnvironment(env: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  const restored: NodeJS.ProcessEnv = { ...env, ...JSON.parse(env[SAVED] ?? "{}") };
  const given = restored["no_proxy"] || restored["NO_PROXY"];
  const direct = given === "*" ? given : [given, "127.0.0.1", "localhost"].filter(Boolean).join(",");
  return { ...restored, no_proxy: direct, NO_PROXY: direct };
}
