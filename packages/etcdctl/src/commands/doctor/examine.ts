// Measures a cluster without changing it: status, metrics, certificates, and the duration of reads.
import { X509Certificate } from "node:crypto";
import { hexId, shellCommand } from "@etcd-ts/cli";
import { sleep } from "@etcd-ts/client/internal";
import { dial, endpointKey } from "@etcd-ts/client/net";
import { Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../../context.ts";
import { addressOf, diagnoseAll, serverCertificate } from "../../failure/diagnose.ts";
import { authorityOf, type CaFile, certificatesIn, datesOf, presentedWith } from "./authorities.ts";
import { errorText, isRefused, isTransient, kindOf } from "../../errors.ts";
import { confirmRead } from "../../members/members.ts";
import { fetchOwnPage, METRICS_ADVICE, MemberMetrics } from "../../members/member-metrics.ts";
import { type Metrics, NoHttpError, readMetrics } from "../../members/metrics.ts";
import { isCommonUrl } from "../../members/member-urls.ts";
import { type Observer, refusalAdvice } from "../../members/observer.ts";
import { answeredByText, askForStatus, otherMemberIn } from "../../members/own-answer.ts";
import { findTargets, type Target } from "../../members/targets.ts";
import { clockRange, commonRange } from "./checks/clock.ts";
import { SLOW_READ_MS } from "./checks/latency.ts";
import { compareMembers } from "./compare.ts";
import { withCommandLines } from "./debug-vars.ts";
import { fitnessOf } from "./fitness.ts";
import { findFormerMembers } from "./checks/former-members.ts";
import { clusterBehindLogin, findSides, keysAtLeader } from "./sides.ts";
import type { CallTimes, Certificate, Examination, MemberMeasurements, Range, Outage } from "./measurements.ts";
import { uncheckedPages } from "./grpc-only.ts";
import { isKubeadmCertificate } from "./service-commands.ts";
import { stateOnPage } from "./database-state.ts";
import { uncheckedLinks } from "./checks/network.ts";

/** Number of timed reads between the two samples. */
const READS = 5;
/** No link on earth or through a satellite explains a longer round trip. */
const HANDSHAKE_MS_MAX = 1_000;

/** State of a member at one time. */
interface Sample {
  readonly status: StatusResponse | undefined;
  readonly error: string;
  /** Whether the error is the member's answer to this user. */
  readonly isRefused?: boolean;
  /** Whether it has not answered in time. */
  readonly isSilent?: boolean;
  readonly metrics: Metrics | undefined;
  readonly metricsProblem: string;
  readonly lacksHttp?: boolean;
  readonly clock: Range | undefined;
}

/** Closes the client of the observer. */
export async function examine(
  context: CommandContext,
  observer: Observer<Connected>,
  durationMs: number,
  { comparesHashes = false, checksRestore = false } = {},
): Promise<Examination> {
  await using connected = observer.connected;
  const { tls } = connected;
  const [targets, pages] = await Promise.all([
    findTargets(connected.client, connected.timeoutMs),
    MemberMetrics.open(connected, context.flags.list("metrics-urls")),
  ]);
  const advertised = targets.flatMap(({ member, endpoint }) => member?.clientUrls ?? endpoint ?? []).map(endpointKey);
  const detours = connected.client.endpoints
    .map((given) => given.trim())
    .filter((given) => !advertised.includes(endpointKey(given)));
  const uncheckedCertificates: string[] = [];
  // Parsing a system's bundle takes long enough to distort the timings, so it comes before them.
  const caFile = { name: context.flags.string("cacert"), trusted: certificatesIn(tls?.ca) };
  // Each member is measured on its own, so that one that is silent delays no other.
  const [runs, certificates] = await Promise.all([
    Promise.all(targets.map((target) => measure(context, connected, target, { pages, detours, durationMs }))),
    serverCertificates(targets, tls, caFile, uncheckedCertificates),
  ]);
  const unchecked = [...pages.urlsById]
    .filter(([id]) => !targets.some(({ member }) => member && hexId(member.id) === id))
    .map(([id, url]) => `metrics at ${url}: their server, ${id}, is not in the member list`);
  // The first endpoint that answers stands for the cluster if none lists its members.
  const expected = targets[0]?.clusterId ?? runs.find((run) => run.after.status)?.after.status?.header?.clusterId;
  const members = runs.map(({ target, before, after, cause, calls, handshakeMs, readError }): MemberMeasurements => {
    const { name, member, endpoint } = target;
    const identity = { name, id: member?.id, isLearner: member?.isLearner ?? false, endpoint };
    const peerUrls = member?.peerUrls ?? [];
    const own = after.status?.header?.clusterId ?? target.ownClusterId;
    const nothing = { status: undefined, metrics: undefined, calls: [], readError: undefined, clock: undefined };
    if (target.twin !== undefined) {
      const advice = "the same restore on each machine has this result";
      return { ...identity, peerUrls, outage: { step: "twin", problem: `it ${target.twin}`, advice }, ...nothing };
    }
    if (own && expected && own !== expected) {
      const problem = `it belongs to another cluster, ${hexId(own)}; the others are cluster ${hexId(expected)}`;
      const advice = member
        ? "if another etcd has taken its address, stop that one and start the member. If the member has lost its data, and has founded a cluster of its own, run `etcdctl cluster join HOST`, or without SSH replace it"
        : "check --endpoints";
      return { ...identity, peerUrls, outage: { step: "cluster", problem, advice }, ...nothing };
    }
    const metrics = after.metrics && { first: before.metrics ?? after.metrics, last: after.metrics };
    const answeredBy = otherMemberIn(after.status, member?.id);
    if (answeredBy !== undefined) {
      unchecked.push(`${name}: ${answeredByText(answeredBy)}`);
      const hasCommonUrl = isCommonUrl(
        endpoint ?? "",
        targets.flatMap((each) => each.member ?? []),
      );
      return { ...identity, peerUrls, outage: undefined, ...nothing, metrics, answeredBy, hasCommonUrl };
    }
    if (member?.id === 0n) unchecked.push(`${name}: it is a proxy, so the values are those of any member behind it`);
    const firstStatus = otherMemberIn(before.status, member?.id) === undefined ? before.status : undefined;
    const servesOnlyGrpc = Boolean(after.lacksHttp && (after.status || after.isRefused));
    if (endpoint !== undefined && !after.metrics && !servesOnlyGrpc) {
      unchecked.push(
        `metrics of ${name}: ${after.status || after.isRefused ? `${after.metricsProblem}; ${METRICS_ADVICE}` : "it does not answer"}`,
      );
    }
    return {
      ...identity,
      peerUrls,
      status: after.status && { first: firstStatus ?? after.status, last: after.status },
      outage: after.status ? undefined : outageOf(after, cause, observer.loginError),
      metrics,
      servesOnlyGrpc,
      calls,
      handshakeMs,
      readError,
      clock: commonRange(before.clock, after.clock),
    };
  });
  unchecked.push(...uncheckedPages(members));
  // The check of a restore is repeated until all voters serve, and hashes would only slow their start.
  const isFormed = members.every(({ id, isLearner, status }) => id === undefined || isLearner || status);
  const comparison = await compareMembers(connected, members, {
    comparesHashes: comparesHashes || (checksRestore && isFormed),
  });
  const statuses = runs.map(({ target, after }) => ({ target, status: after.status }));
  const nowMs = Date.now();
  return {
    members: await withCommandLines(members, connected),
    sides: await findSides(context, connected, statuses, expected),
    leaderKeys: await keysAtLeader(context, members),
    formerIds: await findFormerMembers(members, connected),
    differences: comparison.differences,
    undecided: comparison.undecided ?? [],
    areHashesEqual: comparison.areHashesEqual ?? false,
    intervalMs: Math.max(durationMs, ...runs.map(({ intervalMs }) => intervalMs)),
    nowMs,
    isKubeadm: isKubeadmCertificate(context.flags.string("cert"), tls?.cert),
    kubectlWords: (await context.tunnel())?.kubectlWords,
    certificates: [...clientCertificate(context, connected, caFile), ...certificates],
    unchecked: [...unchecked, ...uncheckedCertificates, ...comparison.unchecked, ...uncheckedLinks({ members, nowMs })],
  };
}

const silent = (error: string): Sample => {
  return { status: undefined, error, isSilent: true, metrics: undefined, metricsProblem: "", clock: undefined };
};

interface Plan {
  readonly pages: MemberMetrics;
  /** The given endpoints that no member advertises. One that balances calls leads to every member. */
  readonly detours: readonly string[];
  readonly durationMs: number;
}

/** Samples a member at its endpoint or, if it is silent there, at a detour that leads to it. */
async function firstSample(connected: Connected, target: Target, { pages, detours }: Plan) {
  const { silence, member } = target;
  const before = silence === undefined ? await takeSample(connected, target, pages) : silent(silence);
  if (!before.isSilent || !member) return { target, before };

  for (const endpoint of detours.filter((detour) => detour !== target.endpoint)) {
    const status = await askForStatus(connected, member.id, endpoint).catch(() => undefined);
    if (status?.header?.memberId !== member.id) continue;
    const detoured = { ...target, endpoint };
    return { target: detoured, before: await takeSample(connected, detoured, pages) };
  }
  return { target, before };
}

/** Samples a member before and after timing its reads. Waits only once for a member that does not answer. */
async function measure(context: CommandContext, connected: Connected, found: Target, plan: Plan) {
  const { pages, durationMs } = plan;
  const { target, before } = await firstSample(connected, found, plan);
  const { endpoint } = target;
  const sample = (): Promise<Sample> => takeSample(connected, target, pages);
  let after = before.isSilent ? before : undefined;
  const startMs = context.io.now();
  const calls: CallTimes[] = [];
  let readError: string | undefined;
  for (let read = 0; read < READS && !after; read++) {
    await sleep(durationMs / READS);
    if (endpoint === undefined || !before.status?.leader || before.status.isLearner || readError) continue;
    const time = await timeCalls(context, connected, target);
    if (time === undefined) continue;
    if (typeof time === "string") readError = time;
    else if ("readMs" in time) calls.push(time);
    else after = time;
  }
  const intervalMs = after ? 0 : context.io.now() - startMs;
  const wasSilent = after !== undefined;
  after ??= await sample();
  const cause = endpoint === undefined || after.status ? undefined : await causeAt(connected, endpoint);
  // It answers again.
  if (wasSilent && (!cause || cause.step === "no leader")) after = await sample();
  const isSlow = endpoint !== undefined && after.status && calls.some(({ statusMs }) => statusMs >= SLOW_READ_MS);
  const handshakeMs = isSlow ? await timeHandshake(context, connected, endpoint) : undefined;
  let { ownClusterId } = target;
  if (endpoint !== undefined && !after.status && !cause && context.flags.string("user") !== "")
    ownClusterId ??= await clusterBehindLogin(context, endpoint);
  return { target: { ...target, ownClusterId }, before, after, cause, calls, handshakeMs, readError, intervalMs };
}

/** Returns 0 if the endpoint takes no connection, so that distance excuses nothing. */
async function timeHandshake({ io }: CommandContext, { tls }: Connected, endpoint: string): Promise<number> {
  const startMs = io.now();
  const signal = AbortSignal.timeout(HANDSHAKE_MS_MAX);
  const socket = await dial(addressOf(endpoint, tls), { signal }).catch(() => undefined);
  socket?.destroy();
  return socket ? io.now() - startMs : 0;
}

async function causeAt(connected: Connected, endpoint: string): Promise<Outage | undefined> {
  const [cause] = await diagnoseAll([endpoint], connected.tls);
  if (cause?.step !== "repair") return cause;
  return { ...cause, databaseState: stateOnPage(await readMetrics(connected, endpoint)) };
}

function outageOf(sample: Sample, cause: Outage | undefined, loginError: unknown): Outage {
  const { error } = sample;
  if (cause && (!sample.isRefused || cause.step === "no leader")) return cause;
  return sample.isRefused
    ? { step: "login", problem: error, advice: refusalAdvice(error, loginError), needsVoter: loginError !== undefined }
    : { step: "etcd", problem: error, advice: "see the log of the member" };
}

async function takeSample(connected: Connected, { endpoint, member }: Target, pages: MemberMetrics): Promise<Sample> {
  if (endpoint === undefined) {
    return { status: undefined, error: "it never started", metrics: undefined, metricsProblem: "", clock: undefined };
  }
  const url = pages.urlOf(member?.id, endpoint);
  const [answer, page] = await Promise.all([
    askForStatus(connected, member?.id, endpoint).then(
      (status) => ({ status, error: "" }),
      (error: unknown) => ({
        status: undefined,
        error: errorText(error),
        // Without --user, etcd takes the name in the client certificate for the user.
        isRefused: isRefused(error) || kindOf(error) === "UserNotFound",
        isSilent: isTransient(error),
      }),
    ),
    readPage(connected, member?.id, url),
  ]);
  return { ...answer, ...page };
}

type PageSample = Pick<Sample, "metrics" | "metricsProblem" | "lacksHttp" | "clock">;

async function readPage(connected: Connected, id: bigint | undefined, url: string): Promise<PageSample> {
  try {
    const { metrics, sentMs, receivedMs, date } = await fetchOwnPage(connected, id, url);
    const clock = date === undefined ? undefined : clockRange({ sentMs, receivedMs, date });
    return { metrics, metricsProblem: "", clock };
  } catch (error) {
    return {
      metrics: undefined,
      metricsProblem: `${url}: ${(error as Error).message}`,
      lacksHttp: error instanceof NoHttpError,
      clock: undefined,
    };
  }
}

/**
 * Times a Status call and a linearizable read. Returns the error text if the read fails, a sample if Status fails, and
 * undefined if another member has answered.
 */
async function timeCalls(
  { io }: CommandContext,
  { client, timeoutMs }: Connected,
  { endpoint, member }: Target,
): Promise<CallTimes | Sample | string | undefined> {
  const startMs = io.now();
  try {
    const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint });
    if (otherMemberIn(status, member?.id)) return undefined;
  } catch (error) {
    return silent(errorText(error));
  }
  const middleMs = io.now();
  try {
    if (otherMemberIn(await confirmRead(client, { timeoutMs, endpoint }), member?.id)) return undefined;
  } catch (error) {
    // The server rejects an anonymous read only after confirming the leader, so the timing is still valid.
    if (!isRefused(error)) return errorText(error);
  }
  return { statusMs: middleMs - startMs, readMs: io.now() - middleMs };
}

function clientCertificate({ flags }: CommandContext, { tls }: Connected, caFile: CaFile): readonly Certificate[] {
  if (!tls?.cert) return [];
  const command = shellCommand(["openssl", "x509", "-noout", "-subject", "-dates", "-in", flags.string("cert")]);
  return [
    { title: "client certificate", ...datesOf(new X509Certificate(tls.cert)), member: undefined, command },
    ...authorityOf(certificatesIn(tls.cert), shellCommand(["cat", flags.string("cert")]), caFile),
  ];
}

/** Returns the certificates that members present to clients and to one another. */
async function serverCertificates(
  targets: readonly Target[],
  tls: Connected["tls"],
  caFile: CaFile,
  unchecked: string[],
): Promise<readonly Certificate[]> {
  const shown = targets.flatMap(({ name, endpoint, member }) => {
    const peerUrls = member?.peerUrls ?? [];
    const peerUrl = peerUrls.find((url) => url.startsWith("https://"));
    const hasTls = endpoint !== undefined && addressOf(endpoint, tls).isTls;
    return [
      ...(hasTls ? [{ name, url: endpoint, urls: member?.clientUrls ?? [], title: "server" } as const] : []),
      ...(peerUrl === undefined ? [] : [{ name, url: peerUrl, urls: peerUrls, title: "peer" } as const]),
    ];
  });
  const found = await Promise.all(
    shown.map(async ({ name, url, urls, title }): Promise<readonly Certificate[]> => {
      try {
        const leaf = await serverCertificate(url, tls);
        // curl shows no certificate if the server ends the handshake for lack of a client certificate, as with TLS 1.2.
        const connect = shellCommand(["openssl", "s_client", "-connect", addressOf(url, tls).authority]);
        const command = `${connect} </dev/null 2>/dev/null | openssl x509 -noout -subject -dates`;
        const authority = authorityOf(presentedWith(leaf), `${connect} -showcerts </dev/null 2>/dev/null`, caFile);
        const fitness = fitnessOf(presentedWith(leaf), title, urls);
        return [{ title: `${title} certificate`, ...datesOf(leaf), member: name, command, fitness }, ...authority];
      } catch (error) {
        unchecked.push(`${title} certificate of ${name}: ${(error as Error).message}`);
        return [];
      }
    }),
  );
  return found.flat();
}
