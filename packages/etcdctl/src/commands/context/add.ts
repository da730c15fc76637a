// `context add`
import path from "node:path";
import { badArgs, flag, type Flags, type Io, onlyArgument, terminalText } from "@etcd-ts/cli";
import { isWellFormed } from "../../connect/endpoint-form.ts";
import { passwordFromFile } from "../../connect/passwords.ts";
import { namesPods, refuseUnusedKubeFlags, resolveKubeScope } from "../../connect/pod-endpoints.ts";
import { applyEnvironment, tlsFilesFromFlags } from "../../connect/settings.ts";
import { command } from "../../context.ts";
import { DISTRIBUTIONS } from "../../contexts/kubernetes-nodes.ts";
import { BOOL_FLAGS, PATH_FLAGS, type SavedContext } from "../../contexts/file.ts";

const NAME = /^[\p{L}\p{N}][\p{L}\p{N}_.@-]{0,62}$/u;

const DISTRIBUTION_ENDPOINT = "https://127.0.0.1:2379";

export const contextAdd = () =>
  command("add", "<name>")
    .prints("report")
    .summary("Save the flags that reach a cluster under a name")
    .descriptionLines(
      "Saves --endpoints, --cacert, --cert, --key, --user, --password-file, --insecure-transport and",
      "--insecure-skip-tls-verify, from the command line or the environment. A password is never saved.",
      "For statefulset/NAME or pod/NAME, it also saves the namespace and kubectl's context that apply now.",
    )
    .examples(
      "etcdctl context add prod --endpoints=https://10.0.0.1:2379 --cacert=ca.crt --user=root --protected",
      "etcdctl context add k8s --from=kubeadm --protected --endpoints=https://cp1:2379,https://cp2:2379,https://cp3:2379",
    )
    .flags(
      flag.string("from", "take the endpoint and the certificates of kubeadm, k3s or rke2 on this machine", {
        values: Object.keys(DISTRIBUTIONS),
      }),
      flag.string("cert-dir", "with --from: the directory of etcd's certificates, if it is not the usual one", {
        isPath: true,
      }),
      flag.bool("read-only", "refuse commands that change the cluster"),
      flag.bool("protected", "change the cluster only after the name of the context is typed, or given in --confirm"),
      flag.bool("replace", "replace a context of the same name; its guard stays, unless you set that flag to false"),
    )
    .run(async ({ command: self, flags, io }, args) => {
      const name = onlyArgument(args, "context add takes one name");
      if (!NAME.test(name))
        throw badArgs("a name has up to 63 letters, digits and `_.@-`, and starts with a letter or a digit");
      applyEnvironment(self, flags, io);
      const hasAddress = flags.changed("endpoints") || flags.string("from") !== "";
      const saved = await contextFromFlags(flags, io);
      const { changeContexts } = await import("../../contexts/change.ts");
      await changeContexts(io.env, ({ current, byName }) => {
        const replaced = byName.get(name);
        if (replaced && !flags.bool("replace")) throw badArgs(`the context ${name} exists; add --replace`);
        if (replaced && !hasAddress)
          throw badArgs("--replace keeps only the guard: give --endpoints and all other flags of the context again");
        return { current, byName: new Map(byName).set(name, withGuardOf(replaced, saved, flags)) };
      });
      io.out.write(`Context ${name} saved, for ${terminalText(saved.endpoints.join(","))}\n`);
      io.err.write(`Use it with --context=${name}, or always: etcdctl context use ${name}\n`);
    });

/** A guard stays until the user chooses another one, or sets its own flag to false. */
function withGuardOf(replaced: SavedContext | undefined, saved: SavedContext, flags: Flags): SavedContext {
  const { access = "read-write" } = replaced ?? {};
  const staysGuarded = access !== "read-write" && saved.access === undefined && !flags.changed(access);
  return staysGuarded ? { ...saved, access } : saved;
}

/** Checks the files, so that a mistake shows here and not at the first emergency. @throws ExitError 128 */
async function contextFromFlags(flags: Flags, io: Io): Promise<SavedContext> {
  if (flags.bool("read-only") && flags.bool("protected")) throw badArgs("choose either --read-only or --protected");
  if (flags.string("discovery-srv") !== "") throw badArgs("a context cannot save --discovery-srv; give --endpoints");
  applyDistribution(flags);
  const endpoints = flags.list("endpoints").map((endpoint) => endpoint.trim());
  if (endpoints.length === 0 || endpoints.includes("")) throw badArgs("--endpoints has an empty address");
  if (endpoints.some((endpoint) => /^(\w+:\/\/)?[^/]*:[^/]*@/.test(endpoint))) {
    throw badArgs("an endpoint holds a password; use --user");
  }
  refuseUnusedKubeFlags(flags);
  const scope = namesPods(endpoints) ? resolveKubeScope(flags, io) : undefined;
  const addresses = scope ? [] : endpoints;
  const malformed = addresses.find((endpoint) => !isWellFormed(endpoint));
  if (malformed !== undefined) {
    throw badArgs(
      `${terminalText(malformed)} is not an endpoint: write HOST:PORT, http[s]://HOST:PORT or unix[s]://PATH`,
    );
  }
  for (const endpoint of addresses.filter((each) => !/^unixs?:|:\d+\/?$/i.test(each))) {
    io.err.write(`Warning: ${terminalText(endpoint)} has no port, so 443 is used; etcd's usual port is 2379\n`);
  }
  const { readTlsFiles } = await import("../../connect/tls.ts");
  readTlsFiles(tlsFilesFromFlags(flags));
  const [user = "", password] = flags.string("user").split(":");
  if (flags.string("password-file") !== "") {
    if (user === "") throw badArgs("--password-file needs --user");
    await passwordFromFile(flags.string("password-file"));
  }
  if (password !== undefined || flags.string("password") !== "" || flags.string("auth-jwt-token") !== "") {
    io.err.write("Warning: no password or token is saved. etcdctl asks for a password, or reads --password-file.\n");
  }
  const paths = PATH_FLAGS.filter((name) => flags.string(name) !== "");
  const access = (["read-only", "protected"] as const).find((name) => flags.bool(name));
  return {
    endpoints,
    ...Object.fromEntries(Object.entries(scope ?? {}).filter(([, value]) => value !== "")),
    ...(user === "" ? {} : { user }),
    ...Object.fromEntries(paths.map((name) => [name, path.resolve(flags.string(name))])),
    ...Object.fromEntries(BOOL_FLAGS.filter((name) => flags.changed(name)).map((name) => [name, flags.bool(name)])),
    ...(access === undefined ? {} : { access }),
  };
}

/** Sets the flags that --from stands for, unless they are set. */
function applyDistribution(flags: Flags): void {
  const from = flags.string("from");
  if (from === "") {
    if (flags.changed("cert-dir")) throw badArgs("--cert-dir needs --from");
    return;
  }
  if (!Object.hasOwn(DISTRIBUTIONS, from)) throw badArgs(`--from takes ${Object.keys(DISTRIBUTIONS).join(", ")}`);
  const { folder, files } = DISTRIBUTIONS[from]!;
  const paths = Object.entries(files).map(([name, file]) => [
    name,
    path.join(flags.string("cert-dir") || folder, file),
  ]);
  for (const [name = "", value = ""] of [["endpoints", DISTRIBUTION_ENDPOINT], ...paths]) {
    if (!flags.changed(name)) flags.setFromEnvironment(name, value);
  }
}
