// Runs etcdctl where it can reach the cluster: on this machine, or as root on a host, with that member's certificates.
import { PassThrough } from "node:stream";
import { aborted, shellCommand } from "@etcd-ts/cli";
import type { MemberAnswer } from "@etcd-ts/cli/operations";
import type { TlsPaths } from "@etcd-ts/client/net";
import { credentialsFromFlags } from "../connect/passwords.ts";
import type { CommandContext } from "../context.ts";
import { programWords } from "../contexts/apply.ts";
import { globalFlags } from "../global-flags.ts";
import { AGENT, type Answer, askAgent, type Request } from "../agent/ask.ts";
import type { Verbs } from "../agent/verbs.ts";
import type { View, ViewRequest } from "../agent/view.ts";
import type { Result } from "./execute.ts";
import { type Machine, readMember } from "./machine.ts";
import { shell, WITH_VARIABLE } from "./network.ts";
import type { Session } from "./session.ts";
import { HostError, onAll, orHostError } from "./steps.ts";
import { isLoopback } from "../members/member-urls.ts";

/** The global flags that do not say how to reach the cluster, and those that no process list may show. */
const WITHHELD = [
  "write-out",
  "hex",
  "errors",
  "color",
  "debug",
  "confirm",
  "user",
  "password",
  "password-file",
  "auth-jwt-token",
  "kube-namespace",
  "kube-context",
];
const TIMEOUT_FLAG = /^--(?:dial|command)-timeout=/;
const STORE = 'umask 077 && file=$1 && shift && "$@" >"$file"';

type Variables = Readonly<Record<string, string | undefined>>;

interface Route {
  readonly isLocal?: boolean;
  readonly name: string;
  readonly laterLocation: string;
  readonly endpoints: string;
  /** Further addresses of the members. */
  readonly more: readonly string[];
  text(args: readonly string[]): string;
  run(args: readonly string[]): Promise<Result>;
  /** Writes the command's output to a file on the host. */
  store(args: readonly string[], machine: Machine, file: string): Promise<Result>;
}

/** It is an error to set both a flag and its variable. */
const variablesOf = (words: readonly string[]): string[] =>
  words
    .flatMap((word) => /^--([\w-]+)/.exec(word)?.[1] ?? [])
    .map((name) => `ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`);

/** Returns the flags that none of the arguments overrules, and then those. */
const overruled = (flags: readonly string[], args: readonly string[]): string[] => [
  ...flags.filter((flag) => !variablesOf([flag]).some((name) => variablesOf(args).includes(name))),
  ...args,
];

const GLOBAL_FLAGS = globalFlags().map((each): string => each.name());

const typedFlags = ({ flags }: CommandContext): string[] =>
  GLOBAL_FLAGS.filter((name) => flags.isTyped(name) && !WITHHELD.includes(name)).map(
    (name) => `--${name}=${name === "endpoints" ? flags.list(name).join() : flags.text(name)}`,
  );

/** Returns the typed flags that say how to reach the cluster, for a printed command. They have no password. */
export const flagsToRepeat = (context: CommandContext): string[] => [
  ...typedFlags(context),
  ...programWords(context).filter((word) =>
    ["user", "password-file"].some((name) => context.flags.isTyped(name) && word.startsWith(`--${name}=`)),
  ),
  ...(context.flags.isTyped("confirm") ? [`--confirm=${context.flags.string("confirm")}`] : []),
];

const isRemote = (url: string): boolean => !isLoopback(url);

const preferred = (urls: readonly string[]): string[] => {
  const remote = urls.filter(isRemote);
  return (remote.length > 0 ? remote : urls).slice(0, 1);
};

/** Returns one for each of these members that has any. */
const clientUrlsOf = (all: readonly MemberAnswer[]): string[] =>
  all.flatMap(({ member, members }) => preferred(members.find(({ name }) => name === member?.name)?.clientURLs ?? []));

async function loginOf({ flags, io }: CommandContext, signal: AbortSignal): Promise<Variables> {
  const token = flags.string("auth-jwt-token");
  if (token !== "") return { ETCDCTL_AUTH_JWT_TOKEN: token };
  // After Ctrl-C, the prompt never returns.
  const login = await Promise.race([
    credentialsFromFlags(flags, { ...io, out: io.err }),
    aborted(signal).then(() => undefined),
  ]);
  signal.throwIfAborted();
  return login ? { ETCDCTL_USER: `${login.username}:${login.password}` } : {};
}

/** Returns the files with which root on the host may connect, the most likely first. */
function certificatesOn({ settings, runner }: Machine, { flags }: CommandContext): TlsPaths[] {
  const each = (fileOf: (flag: string) => string): TlsPaths => ({
    caFile: fileOf("cacert"),
    certFile: fileOf("cert"),
    keyFile: fileOf("key"),
  });
  const caFile = settings.file("trusted-ca-file") || settings.file("cert-file");
  const pair = (prefix: string): TlsPaths => ({ ...each((flag) => settings.file(`${prefix}${flag}-file`)), caFile });

  const all = [
    ...(runner.clientFiles ? [runner.clientFiles(settings)] : []),
    each((flag) => settings.found.ofEtcdctl[flag]?.path ?? ""),
    ...["client-", "", "peer-client-", "peer-"].map(pair),
    each((flag) => flags.string(flag)),
  ].filter(({ certFile }) => certFile !== "");
  const distinct = [...new Map(all.map((set) => [set.certFile, set])).values()];
  return distinct.length > 0 ? distinct : [{ caFile, certFile: "", keyFile: "" }];
}

export class ClusterAccess {
  readonly #session: Session;
  #machines: readonly Machine[];
  /** The address of the host whose settings have changed last. */
  #changed: string | undefined;
  readonly #login: Variables;
  readonly #typedFlags: readonly string[];
  /** Empty if the user has given none. */
  #given: readonly string[];
  /** Only the given endpoints are asked. */
  isRestricted = false;
  /** Those of the members, as far as the hosts know them. */
  #known: readonly string[];
  #route: Route;
  /** Client URLs that members have got during this run. They are asked by any route. */
  readonly #newUrls = new Set<string>();
  /** Whether any member has answered by the route. */
  hasRoute = false;
  /** The cluster as it was when the route was chosen. */
  earlierView: View | undefined;

  private constructor(session: Session, machines: readonly Machine[], login: Variables, given: readonly string[]) {
    this.#session = session;
    this.#machines = machines;
    this.#login = login;
    this.#typedFlags = typedFlags(session.context);
    this.#given = given;
    this.#known = clientUrlsOf(machines.map(({ data }) => data));
    this.#route = this.#routes()[0] as Route;
  }

  static async open(session: Session, machines: readonly Machine[]): Promise<ClusterAccess> {
    const { context, signal } = session;
    const isGiven = context.flags.changed("endpoints") || context.flags.string("discovery-srv") !== "";
    const given = isGiven ? await context.endpoints() : [];
    return new ClusterAccess(session, machines, await loginOf(context, signal), given);
  }

  get location(): string {
    return this.#route.name;
  }

  /** Like `location`, for a command that the operator runs after this one has removed its tools. */
  get laterLocation(): string {
    return this.#route.laterLocation;
  }

  /** Whether the route begins on this machine. */
  get isLocal(): boolean {
    return this.#route.isLocal === true;
  }

  get endpoints(): string {
    return this.#route.endpoints;
  }

  get hasGivenEndpoints(): boolean {
    return this.#given.length > 0;
  }

  get knownEndpoints(): readonly string[] {
    return this.#known;
  }

  get hasLogin(): boolean {
    return Object.keys(this.#login).length > 0;
  }

  get isOnGivenEndpoints(): boolean {
    return this.endpoints === this.#given.join();
  }

  /** Returns the command as the operator would type it at that location. */
  readonly text = (...args: string[]): string => this.#route.text(args);

  /** Like `text`, for one member. It is an error to set both the flag and its variable. */
  textAt(endpoint: string, args: readonly string[]): string {
    const unset = this.isLocal && this.#session.context.io.env["ETCDCTL_ENDPOINTS"] ? "env -u ETCDCTL_ENDPOINTS " : "";
    return unset + this.#route.text([`--endpoints=${endpoint}`, ...args]);
  }

  /** @param args flags have the form `--NAME=VALUE` */
  readonly run = (...args: string[]): Promise<Result> => this.#route.run(args);

  /**
   * Saves a snapshot of a member in a file on the host. It passes through this machine only if the host cannot fetch it.
   * @param machine must be the only one of this object
   */
  async saveSnapshot(endpoint: string, machine: Machine, file: string): Promise<Result> {
    const args = ["snapshot", "save", "-", `--endpoints=${endpoint}`];
    const certificates = this.isLocal ? certificatesOn(machine, this.#session.context) : [];
    const routes = certificates.map((files) => this.#onHost(machine, files));
    const views = await onAll(routes, (route) => this.#viewAt(route, [endpoint]));
    for (const route of routes.filter((_, i) => views[i]?.members.length)) {
      const result = await route.store(args, machine, file);
      if (result.code === 0) return result;
    }
    return this.#route.store(args, machine, file);
  }

  ask<Verb extends keyof Verbs>(verb: Verb, failure: string, request: Request<Verb>): Promise<Answer<Verb>> {
    return askAgent(this.run, { verb, failure }, request);
  }

  view(request: ViewRequest = {}, route = this.#route): Promise<View> {
    const run = (...args: string[]): Promise<Result> => route.run(args);
    const failure = `cannot ask the cluster ${route.name}`;
    return askAgent(run, { verb: "view", failure }, { ...request, more: [...route.more, ...this.#newUrls] });
  }

  /** Returns the access for other hosts, with the same login. */
  for(machines: readonly Machine[]): ClusterAccess {
    return new ClusterAccess(this.#session, machines, this.#login, this.#given);
  }

  /** Returns undefined if the call itself fails by that route. */
  async #viewAt(route: Route, urls: readonly string[]): Promise<View | undefined> {
    const run = (...args: string[]): Promise<Result> => route.run([`--endpoints=${urls}`, ...args]);
    const view = urls.length > 0 ? await orHostError(askAgent(run, { verb: "view", failure: "" }, {})) : undefined;
    return view instanceof HostError ? undefined : view;
  }

  /** A loopback address would lead to another etcd than the member's. */
  viewFromHere(urls: readonly string[]): Promise<View | undefined> {
    return this.#viewAt(this.#here(), urls.filter(isRemote));
  }

  /** Returns those of the URLs that take a connection from this machine. */
  async dialFromHere(all: readonly string[]): Promise<string[]> {
    const urls = all.filter(isRemote);
    const run = (...args: string[]): Promise<Result> => this.#here().run(args);
    const errors = await askAgent(run, { verb: "dial", failure: "cannot connect from this machine" }, { urls });
    return urls.filter((_, i) => errors[i] === null);
  }

  /** Returns the cluster as one member sees it. All routes are tried at once, because a member that does not answer costs each a timeout. */
  async viewOf(machine: Machine): Promise<View | undefined> {
    const { data, running } = machine;
    const member = data.members.find(({ id }) => id === data.member?.id);
    const own = running?.flag("advertise-client-urls")
      ? running.list("advertise-client-urls")
      : (member?.clientURLs ?? []);
    // A learner does not list the members.
    const urls = [
      ...preferred(own),
      ...(member?.isLearner ? data.members.flatMap(({ clientURLs }) => clientURLs) : []),
    ];
    const onHost = certificatesOn(machine, this.#session.context).map((files) =>
      this.#viewAt(this.#onHost(machine, files), urls),
    );
    const views = await Promise.all([...onHost, this.viewFromHere(urls)]);
    return (
      views.find((view) => view?.defragmenting?.length) ??
      views.find((view) => view?.members.some(({ id, status }) => id === member?.id && status)) ??
      views.find((view) => view?.members.length) ??
      views.find((view) => view?.isLoginRefused) ??
      views[0]
    );
  }

  /** Chooses the first route by which all members answer, or else the one by which most do. */
  async chooseRoute(request: ViewRequest = {}): Promise<void> {
    const stopped = this.#machines.filter(({ address, data }) => !data.isRunning && address !== this.#changed).length;
    let best = 0;
    for (const route of this.#routes()) {
      const view = await orHostError(this.view(request, route));
      if (view instanceof HostError || !view.isReachable) continue;

      const answering = view.members.filter(({ status }) => status).length;
      if (1 + answering > best) {
        this.#route = route;
        this.earlierView = view;
      }
      best = Math.max(best, 1 + answering);
      if (answering > 0 && answering + stopped >= view.members.length) break;
    }
    this.hasRoute = best > 0;
  }

  /** Stays on this machine, with these endpoints in the place of the user's. A tunnel has longer default timeouts. */
  useEndpoints(endpoints: readonly string[], { isTunnel } = { isTunnel: false }): void {
    const { flags } = this.#session.context;
    const timeout = (name: string): string[] =>
      isTunnel && !flags.changed(name) ? [`--${name}=${flags.text(name)}`] : [];
    // For `snapshot save`, --command-timeout would limit the whole download.
    const flagsFor = (args: readonly string[]): string[] => [
      `--endpoints=${endpoints}`,
      ...(this.#session.context.savedContext()?.isOutOfScope ? ["--context="] : []),
      ...timeout("dial-timeout"),
      ...(args.includes(AGENT) ? timeout("command-timeout") : []),
    ];
    const here = this.#here();
    this.#route = { ...here, endpoints: endpoints.join(), run: (args) => here.run(overruled(flagsFor(args), args)) };
    this.hasRoute = true;
  }

  /** Notes what a member will start with. It may then answer at other URLs, or only by another route, as with new TLS. */
  noteSettings({ address, settings }: Machine, knownUrls: readonly string[]): void {
    for (const url of settings.list("advertise-client-urls")) if (!knownUrls.includes(url)) this.#newUrls.add(url);
    this.#machines = this.#machines.map((each) => (each.address === address ? { ...each, settings } : each));
    this.#changed = address;
  }

  hasNewSettings(address: string): boolean {
    return address === this.#changed;
  }

  /** Asks only these from now on, also from a host, whose own data may name the members of another cluster. */
  restrictTo(endpoints = this.#given): void {
    this.#given = endpoints;
    this.#known = endpoints;
    this.isRestricted = true;
    this.#route = this.#routes()[0] as Route;
  }

  /** Adds addresses of members, which count where the user has given none, or where those do not answer. */
  addEndpoints(urls: readonly string[]): void {
    this.#known = [...new Set([...this.#known, ...urls])];
  }

  /** A restored member stores its client URLs when it has joined a quorum. Returns whether all have. */
  async readEndpoints(): Promise<boolean> {
    const urls = clientUrlsOf(await onAll(this.#machines, readMember));
    if (urls.length > 0) this.#known = urls;
    return urls.length === this.#machines.length;
  }

  #routes(): Route[] {
    // Its commands are printed, and must still work when the uploaded tools are gone.
    const rank = ({ tools, settings }: Machine): number => 2 * Number(!settings.isKnown) + Number(tools.isUploaded);
    const [machine] = this.#machines.toSorted((a, b) => rank(a) - rank(b));
    if (!machine) return [this.#here()];
    const changed = this.#machines.filter(({ address }) => address === this.#changed);
    const onHost = [...new Set([machine, ...changed])].flatMap((each) =>
      certificatesOn(each, this.#session.context).map((files) => this.#onHost(each, files)),
    );
    return machine.runner.clientFiles ? [...onHost, this.#here()] : [this.#here(), ...onHost];
  }

  #here(): Route {
    const { context, network, signal } = this.#session;
    const { io, flags } = context;
    const isGiven = this.hasGivenEndpoints;
    const endpoints = (isGiven ? this.#given : this.#known).join() || flags.list("endpoints").join();
    const withEndpoints = (word: string): string =>
      !flags.changed("endpoints") && word.startsWith("--endpoints=") ? `--endpoints=${endpoints}` : word;
    const restricted = (args: readonly string[]): readonly string[] =>
      this.isRestricted ? overruled([`--endpoints=${endpoints}`], args) : args;
    const wordsOf = (args: readonly string[]): string[] => [
      ...io.sibling("etcdctl"),
      ...overruled(this.#typedFlags, restricted(args)),
    ];
    const optionsOf = (args: readonly string[]) => {
      // --hex would change the IDs in the JSON.
      const unset = [
        "ETCDCTL_HEX",
        ...variablesOf(restricted(args)),
        ...(this.#login["ETCDCTL_USER"] ? variablesOf(["--password", "--password-file"]) : []),
      ];
      const found = isGiven ? {} : { ETCDCTL_ENDPOINTS: endpoints };
      const env = {
        ...io.env,
        ...this.#login,
        ...found,
        ...Object.fromEntries(unset.map((name) => [name, undefined])),
      };
      return { env, signal };
    };

    return {
      isLocal: true,
      name: "on this machine",
      laterLocation: "on this machine",
      endpoints,
      more: [],
      text: (args) => shellCommand(overruled(programWords(context).map(withEndpoints), args)),
      run: (args) => network.here(wordsOf(args), optionsOf(args)),
      async store(args, { host }, file) {
        const output = new PassThrough();
        const [ended, stored] = await Promise.all([
          network.here(wordsOf(args), { ...optionsOf(args), output }),
          host.run(shell(STORE, file, "cat"), output).finally(() => output.destroy()),
        ]);
        return stored.code === 0 ? ended : stored;
      },
    };
  }

  #onHost(machine: Machine, { caFile, certFile, keyFile }: TlsPaths): Route {
    const { host, tools, settings } = machine;
    const own = settings.flag("advertise-client-urls");
    const endpoints =
      (machine.runner.clientFiles && !this.isRestricted ? own : this.#known.join() || this.#given.join() || own) ||
      "https://127.0.0.1:2379";
    const certificates = [`--cacert=${caFile}`, `--cert=${certFile}`, `--key=${keyFile}`].filter(
      (flag) => !flag.endsWith("="),
    );
    const flags = ["--context=", `--endpoints=${endpoints}`, ...certificates];
    const timeouts = this.#typedFlags.filter((flag) => TIMEOUT_FLAG.test(flag));
    const [login] = Object.entries(this.#login).map((pair) => `${pair.join("=")}\n`);
    const user = (): string[] => programWords(this.#session.context).filter((word) => /^--user=./.test(word));

    const wordsOf = (args: readonly string[]): string[] => {
      const all = overruled([...flags, ...timeouts], args);
      const words = ["env", ...variablesOf(all).flatMap((name) => ["-u", name]), ...tools.etcdctl, ...all];
      return login === undefined ? words : [...WITH_VARIABLE, ...words];
    };
    const input = login === undefined ? [] : [login];
    return {
      name: `as root on ${host.address}`,
      laterLocation: `as root on ${host.address}${tools.isUploaded ? ", after you have installed etcd-ts-tools there" : ""}`,
      endpoints,
      more: [...this.#known, ...this.#given.filter((url) => this.#machines.length === 1 && url !== "")],
      text: (args) =>
        shellCommand([
          ...(tools.isUploaded ? ["etcdctl-ts"] : tools.etcdctl),
          ...overruled([...flags, ...user()], args),
        ]),
      run: (args) => host.run(wordsOf(args), input),
      store: (args, _, file) => host.run(shell(STORE, file, ...wordsOf(args)), input),
    };
  }
}
