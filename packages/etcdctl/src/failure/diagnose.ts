// Explains why an endpoint does not respond: repeats the steps of a call (DNS, TCP, TLS, etcd itself) and reports the
// first one that fails, with advice.
import type { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type net from "node:net";
import type { TLSSocket } from "node:tls";
import { terminalText } from "@etcd-ts/cli";
import type { MethodOf, TlsOptions } from "@etcd-ts/client";
import { ClientTls, clientTlsOf, dial, type Endpoint, machineNames, parseEndpoint, proxyOf } from "@etcd-ts/client/net";
import { Cluster, Maintenance } from "@etcd-ts/client/wire";
import { quorumOf } from "../members/members.ts";
import { fetchPage, metricsUrl } from "../members/metrics.ts";
import { QuickClient } from "../connect/quick-client.ts";
import { directUrls } from "../members/member-urls.ts";

export type Step = "dns" | "tcp" | "tls" | "no leader" | "repair" | "time-out";

export interface Finding {
  readonly endpoint: string;
  readonly step: Step;
  readonly problem: string;
  readonly advice: string;
  /** Set with the step `time-out`. */
  readonly silence?: Silence;
  /** Set with the step `tls`, if the server wants a client certificate, or another one. */
  readonly isClientRefused?: boolean;
  /** Set with the step `tls`, if the settings of the client and of the server do not fit together. */
  readonly isMisconfigured?: boolean;
}

/** What an open port that answers no call does with the HTTP/2 preface: it accepts, ignores or rejects it. */
export type Silence = "busy" | "not serving" | "other service";

const STEP_TIMEOUT_MS = 1_000;
/** A call on a new connection takes these: TCP, TLS, the settings of HTTP/2, and the call itself. */
const CALL_ROUND_TRIPS = 4;
const PORT_ADVICE = "is it etcd's client port? see the server's log";

const SILENCES: Readonly<Record<Silence, Explanation>> = {
  busy: {
    problem: "etcd is busy, as during a defragmentation",
    advice: "wait, or see the server's log",
  },
  "not serving": {
    problem:
      "the port is open but etcd does not serve: it has started without a quorum, is still starting, or is frozen",
    advice: "start the members that are down; the server's log says whether it reaches its peers",
  },
  "other service": { problem: "the port answers, but not with etcd's API", advice: PORT_ADVICE },
};
/** OpenSSL's names of the alerts with which a server refuses a client. */
const CLIENT_ALERT = /alert (handshake failure|unknown ca|(?:bad |unsupported )?certificate(?: \w+)?)/;

export const addressOf = (endpoint: string, options: TlsOptions | undefined): Endpoint =>
  parseEndpoint(endpoint, options !== undefined);

export interface DiagnoseOptions {
  readonly tls: TlsOptions | undefined;
  readonly hasLeader: (endpoint: string, roundTripMs: number) => Promise<boolean>;
  /** Explains why a member has no leader. */
  readonly explainQuorum: (endpoint: string, roundTripMs: number) => Promise<Explanation>;
}

type Explanation = Pick<Finding, "problem" | "advice">;

/** Returns the first step that fails for each endpoint; undefined for one without a failure. */
export async function diagnoseAll(
  endpoints: readonly string[],
  options: TlsOptions | undefined,
): Promise<readonly (Finding | undefined)[]> {
  const ask = async <Request, Response>(
    { endpoint, roundTripMs }: { readonly endpoint: string; readonly roundTripMs: number },
    method: MethodOf<Request, Response>,
    request: Request,
    requireLeader = false,
  ): Promise<Response> => {
    const noAnswer = () => Promise.reject(new Error("no answer"));
    await using client = new QuickClient({ endpoints: [endpoint], tls: options, roundTripMs }, noAnswer);
    const timeoutMs = STEP_TIMEOUT_MS + CALL_ROUND_TRIPS * roundTripMs;
    return await client.call(method, request, { timeoutMs, requireLeader });
  };
  const hasLeader = async (endpoint: string, roundTripMs: number): Promise<boolean> => {
    try {
      return (await ask({ endpoint, roundTripMs }, Maintenance.methods.status, {})).leader !== 0n;
    } catch (error) {
      if (!isAnswer(error)) throw error;
      // The member refuses an anonymous call. If asked to, it checks for a leader before it checks the user.
      return ask({ endpoint, roundTripMs }, Maintenance.methods.status, {}, true).then(() => true, isAnswer);
    }
  };
  const explainQuorum = async (endpoint: string, roundTripMs: number): Promise<Explanation> => {
    const list = await ask({ endpoint, roundTripMs }, Cluster.methods.memberList, { linearizable: false }).catch(
      (error: unknown) => {
        if (!isAnswer(error)) throw error;
      },
    );
    if (!list) return { problem: "nobody can log in without one", advice: "start the members that are down" };
    const voters = list.members.filter(({ isLearner }) => !isLearner);
    const probes = voters.map(async (voter) => {
      const { name } = voter;
      const clientUrls = directUrls(voter, list.members);
      const status = Promise.any(
        clientUrls.map((url) => ask({ endpoint: url, roundTripMs }, Maintenance.methods.status, {})),
      );
      return {
        name: name || clientUrls[0] || "a member that never started",
        answers: await status.then(
          () => true,
          (error: AggregateError) => error.errors.some(isAnswer),
        ),
      };
    });
    return quorumText(await Promise.all(probes));
  };
  return Promise.all(
    endpoints.map((endpoint) => diagnose(endpoint.trim(), { tls: options, hasLeader, explainQuorum })),
  );
}

/** Any error from etcd itself, such as a missing token, shows that the member works. */
const isAnswer = (error: unknown): boolean => error instanceof Error && error.name === "EtcdError";

const succeeds = async (promise: Promise<unknown>): Promise<boolean> =>
  (await Promise.allSettled([promise]))[0].status === "fulfilled";

/** Explains why a cluster has no leader: counts the voters that answer. */
export function quorumText(voters: readonly { readonly name: string; readonly answers: boolean }[]): Explanation {
  const silent = voters.filter(({ answers }) => !answers).map(({ name }) => name);
  const answering = voters.length - silent.length;
  const count = `${answering} of ${voters.length} members ${answering === 1 ? "answers" : "answer"}`;
  const needed = quorumOf(voters.length);
  return answering < needed
    ? { problem: count, advice: `start ${silent.join(" or ")}: ${needed} members are needed` }
    : { problem: `although ${count}`, advice: "check their logs; they may be unable to reach each other" };
}

/** The first step that fails for an endpoint; undefined if all succeed now. */
export async function diagnose(endpoint: string, options: DiagnoseOptions): Promise<Finding | undefined> {
  const found = (step: Step, problem: string, advice: string): Finding => ({ endpoint, step, problem, advice });
  const silent = (silence: Silence): Finding => ({ endpoint, step: "time-out", silence, ...SILENCES[silence] });
  const misfit = (problem: string, advice: string): Finding => ({
    ...found("tls", problem, advice),
    isMisconfigured: true,
  });
  const refused = (reaction: string): Finding => ({
    ...found("tls", ...refusedClient(options.tls, reaction)),
    isClientRefused: true,
  });
  const orRepair = async (otherwise: Finding): Promise<Finding> => {
    const state = await repairState(endpoint, options.tls);
    return state ? found("repair", state, "use another member") : otherwise;
  };
  const where = addressOf(endpoint, options.tls);
  const { host, path, isTls } = where;
  let socket: net.Socket;
  let isProxied = true;
  let proxyAdvice = `check HTTPS_PROXY, or add ${host} to NO_PROXY`;
  let reply: Reply;
  /** The longest step that was answered. Behind a tunnel, TCP alone does not show the distance. */
  let roundTripMs = 0;
  const timed = async <T>(step: Promise<T>): Promise<T> => {
    const startMs = performance.now();
    const result = await step;
    if (result !== "none") roundTripMs = Math.max(roundTripMs, performance.now() - startMs);
    return result;
  };
  try {
    const proxy = proxyOf(where);
    isProxied = proxy !== undefined;
    proxyAdvice = proxy?.advice ?? proxyAdvice;
    if (path === undefined && !isProxied) {
      const problem = await nameProblem(host);
      if (problem) return found("dns", `${host}: ${problem}`, "check the name in --endpoints, or use an IP address");
    }
    socket = await timed(connectTo(where));
  } catch (error) {
    return found("tcp", reason(error), isProxied ? proxyAdvice : tcpAdvice(error));
  }
  try {
    if (isTls) {
      try {
        const secure = await timed(handshake(socket, host, clientTlsOf(options.tls)));
        reply = await greetingOf(secure);
        if (reply === "none") reply = await replyToPreface(secure);
        else if (reply === "closed") return await orRepair(refused("closes the connection"));
      } catch (error) {
        const alert = CLIENT_ALERT.exec((error as Error).message)?.[1];
        if (alert) return { ...refused(`answers "${alert}"`), isMisconfigured: true };
        if (/ALTNAME/.test((error as NodeJS.ErrnoException).code ?? ""))
          return misfit(reason(error), await nameAdvice(endpoint, options.tls));
        const plain = await connectTo(where).then(replyToPreface, () => "none");
        if (plain === "none" && reason(error) === "no answer") return silent("not serving");
        return plain === "settings" || plain === "other"
          ? misfit("the server does not use TLS", "use http:// and no TLS files")
          : { ...found("tls", reason(error), tlsAdvice(error)), isMisconfigured: reason(error) !== "no answer" };
      }
    } else {
      reply = await timed(replyToPreface(socket));
      if (reply === "closed")
        return (await succeeds(serverCertificate(endpoint, undefined)))
          ? misfit("the server requires TLS", `use https://${endpoint.replace(/^[a-z]+:\/\//i, "")} and --cacert`)
          : orRepair(found("tls", "the server closed the connection immediately", PORT_ADVICE));
    }
  } finally {
    socket.destroy();
  }
  try {
    if (await options.hasLeader(endpoint, roundTripMs)) return undefined;
    const { problem, advice } = await options.explainQuorum(endpoint, roundTripMs);
    return found("no leader", problem, advice);
  } catch {
    const finding = silent(reply === "settings" ? "busy" : reply === "none" ? "not serving" : "other service");
    return isTls ? orRepair(finding) : finding;
  }
}

/** Returns what a member of etcd-ts that is repairing its database waits for. It then serves only HTTP. */
async function repairState(endpoint: string, tls: TlsOptions | undefined): Promise<string | undefined> {
  const url = metricsUrl(endpoint, tls).replace(/metrics$/, "readyz");
  const page = await fetchPage(url, tls, STEP_TIMEOUT_MS).catch(() => undefined);
  const [, repair, state] = /(?:(is being repaired)|does not serve yet): (.{1,1000})/.exec(page?.text ?? "") ?? [];
  return state && `it ${repair ? "is repairing its damaged database" : "does not serve yet"}: ${terminalText(state)}`;
}

/** Returns why a name has no address; undefined if it has one. */
async function nameProblem(host: string): Promise<string | undefined> {
  const silence = once(AbortSignal.timeout(2 * STEP_TIMEOUT_MS), "abort").then(() => reasons["EAI_AGAIN"]);
  return Promise.race([machineNames.addressesOf(host).then(() => undefined, reason), silence]);
}

const connectTo = (where: Endpoint): Promise<net.Socket> =>
  dial(where, { signal: AbortSignal.timeout(STEP_TIMEOUT_MS) });

const handshake = (socket: net.Socket, host: string, tls: ClientTls): Promise<TLSSocket> =>
  opened(tls.connect({ socket, host, ALPNProtocols: ["h2"] }), "secureConnect");

/** The first bytes of a server: the settings of HTTP/2, others, the end of the connection or a TLS alert, or none in time. */
type Reply = "settings" | "other" | "closed" | "none";

const TLS_ALERT = 0x15;
const SETTINGS_FRAME = 4;
const replyOf = (data: Buffer): Reply =>
  data[0] === TLS_ALERT ? "closed" : data[3] === SETTINGS_FRAME ? "settings" : "other";

/**
 * With TLS 1.3, a server checks the client's certificate after the client's handshake has ended. Throws its alert if it
 * sends one. Writes nothing: a reset could overtake the alert.
 */
function greetingOf(socket: TLSSocket): Promise<Reply> {
  let timer: NodeJS.Timeout;
  return new Promise<Reply>((resolve, reject) => {
    timer = setTimeout(() => resolve("none"), STEP_TIMEOUT_MS);
    socket.once("data", (data: Buffer) => resolve(replyOf(data)));
    socket.once("error", (error) => (CLIENT_ALERT.test(error.message) ? reject(error) : resolve("closed")));
    socket.once("close", () => resolve("closed"));
  }).finally(() => clearTimeout(timer));
}

const refusedClient = (tls: TlsOptions | undefined, reaction: string): [problem: string, advice: string] =>
  tls?.cert
    ? [
        `the server refuses the client certificate: it ${reaction}`,
        "pass a valid --cert and --key from the CA in the server's --trusted-ca-file",
      ]
    : [`the client certificate is missing: the server ${reaction}`, "pass one with --cert and --key"];

/** Returns the certificate that the server of an endpoint presents, valid or not. @throws Error if there is none */
export async function serverCertificate(endpoint: string, options: TlsOptions | undefined): Promise<X509Certificate> {
  const where = addressOf(endpoint, options);
  const socket = await connectTo(where);
  try {
    const secure = await handshake(socket, where.host, new ClientTls({ ...options, skipVerify: true }));
    const certificate = secure.getPeerX509Certificate();
    if (!certificate) throw new Error("the server presented no certificate");
    return certificate;
  } finally {
    socket.destroy();
  }
}

async function opened<T extends net.Socket>(socket: T, event: string): Promise<T> {
  const timer = setTimeout(() => socket.destroy(new Error("no answer")), STEP_TIMEOUT_MS);
  // An error after the event must not end the process.
  socket.on("error", () => {});
  await once(socket, event).finally(() => clearTimeout(timer));
  return socket;
}

/** Sends the HTTP/2 connection preface, and closes the socket. A TLS server disconnects if it gets that in plain text. */
function replyToPreface(socket: net.Socket): Promise<Reply> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => finish("none"), STEP_TIMEOUT_MS);
    const finish = (reply: Reply): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(reply);
    };
    socket.on("error", () => finish("none"));
    socket.once("data", (data: Buffer) => finish(replyOf(data)));
    socket.once("close", () => finish("closed"));
    const emptySettings = Buffer.from([0, 0, 0, SETTINGS_FRAME, 0, 0, 0, 0, 0]);
    socket.write(Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), emptySettings]));
  });
}

const reasons: Readonly<Record<string, string>> = {
  ENOTFOUND: "no such host",
  EAI_AGAIN: "the name server does not answer",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset",
  EHOSTUNREACH: "no route",
  ENETUNREACH: "no route",
  ENOENT: "no such socket",
  ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR: 'the server answers "internal error"',
};

function reason(error: unknown): string {
  const { code = "", name, message } = error as NodeJS.ErrnoException;
  if (name === "TimeoutError") return "no answer";
  // The message may contain a name from the server's certificate, which must not control the terminal.
  return reasons[code] ?? terminalText(message.trimEnd());
}

function tcpAdvice(error: unknown): string {
  const { code } = error as NodeJS.ErrnoException;
  return code === "ECONNREFUSED" || code === "ENOENT"
    ? "is etcd running there? does --listen-client-urls include this address?"
    : "check the address and any firewalls";
}

/** Lists the names and addresses of the certificate. The error has only those of the kind that was asked for. */
async function nameAdvice(endpoint: string, tls: TlsOptions | undefined): Promise<string> {
  const certificate = await serverCertificate(endpoint, tls).catch(() => undefined);
  if (!certificate) return "the certificate is for a different host name: use that name in --endpoints";

  const hosts = certificate.subjectAltName?.match(/(?<=(?:^|, )(?:DNS|IP Address):)[^,]+/g);
  return hosts
    ? `the certificate is for ${terminalText(hosts.join(", "))}: use such a host in --endpoints`
    : "issue the server's certificate again, with this host as a subject alternative name";
}

function tlsAdvice(error: unknown): string {
  const { code = "", message } = error as NodeJS.ErrnoException;
  if (/CERT_HAS_EXPIRED|expired/i.test(code + message))
    return "renew the server's certificate or its CA, or correct this machine's clock";
  // etcd reads both files for each connection.
  if (/alert internal error/.test(message))
    return "the server probably cannot load its own certificate: check that etcd's user can read its --cert-file and --key-file, and that they match";
  if (/CERT_REJECTED|EXTENSION/.test(code)) return "issue the server's certificate again, without this defect";
  if (/SELF_SIGNED|UNABLE_TO|VERIFY/i.test(code)) return "pass the CA that signed the certificate with --cacert";
  return "the server may require a client certificate: --cert and --key";
}
