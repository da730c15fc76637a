// Rows that depend on the network: transfers over a link with a long round trip, and the first start of a cluster.
// @ts-check
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../scripts/free-ports.mjs";
import { root } from "../../scripts/ensure.mjs";
import { relayTo } from "../relay.ts";
import { outputOf, start } from "./processes.mjs";
import { makeCertificate } from "./servers.mjs";

/** @typedef {{ cluster: import("./servers.mjs").Cluster, scratch: string, generate: (job: object) => Promise<unknown> }} Run */

const ROUND_TRIP_MS = 30;
const FAR_ROUND_TRIP_MS = 100;
const LEASED_KEYS = 5_000;
/** 100 MB, in more entries than a leader keeps in its log for slow followers. */
const DATA = { kind: "fill", connections: 50, streams: 10, keys: 10_000, valueBytes: 10_000 };
const READY_LIMIT_MS = 120_000;

/**
 * Forwards connections with a delay in each direction, and calls `use` with its port.
 * @param {number} port
 * @param {(port: number) => Promise<{ ms: number }>} use
 */
async function overLongLink(port, use, roundTripMs = ROUND_TRIP_MS) {
  const server = relayTo({ host: "127.0.0.1", port }, roundTripMs);
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    return await use(/** @type {import("node:net").AddressInfo} */ (server.address()).port);
  } finally {
    server.close();
  }
}

/** @param {() => Promise<unknown>} work */
async function timed(work) {
  const startMs = performance.now();
  await work();
  return { ms: performance.now() - startMs };
}

/**
 * Waits until a member serves clients, which it does once it has applied its own entry in the cluster's log.
 * @param {number} port
 */
async function served(port) {
  const signal = AbortSignal.timeout(READY_LIMIT_MS);
  for (;;) {
    try {
      const [response] = await once(
        http.get({ host: "127.0.0.1", port, path: "/version", agent: false, signal }),
        "response",
      );
      return void response.resume();
    } catch {
      await sleep(20, undefined, { signal });
    }
  }
}

/** @type {(run: Run, port: number, args: string[], bin?: string) => Promise<string>} */
const etcdctl = ({ cluster: { kind } }, port, args, bin = kind.bin) =>
  outputOf(kind, path.join(bin, "etcdctl"), [`--endpoints=127.0.0.1:${port}`, "--command-timeout=5m", ...args]);

/** @param {(run: Run) => string[]} args */
const transfer = (args) => async (/** @type {Run} */ run) => {
  await run.generate(DATA);
  return overLongLink(run.cluster.members[0].port, (port) => timed(() => etcdctl(run, port, args(run))));
};

/**
 * Adds a learner that the leader reaches over the link, and measures from its start until it serves clients.
 * @param {Run} run
 */
async function joinBySnapshot(run) {
  const { cluster, scratch } = run;
  await run.generate(DATA);
  const [clientPort, peerPort] = await freePorts(2);
  return overLongLink(peerPort, async (linkPort) => {
    const [url, peerUrl] = [`http://127.0.0.1:${clientPort}`, `http://127.0.0.1:${linkPort}`];
    const added = await etcdctl(run, cluster.members[0].port, [
      "member",
      "add",
      "far",
      "--learner",
      `--peer-urls=${peerUrl}`,
    ]);
    const flags = [
      ...["--name=far", `--data-dir=${scratch}/far`, "--log-level=error", "--initial-cluster-state=existing"],
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
      ...[`--listen-peer-urls=http://127.0.0.1:${peerPort}`, `--initial-advertise-peer-urls=${peerUrl}`],
      `--initial-cluster=${/ETCD_INITIAL_CLUSTER="(.*)"/.exec(added)?.[1]}`,
    ];
    const child = start(cluster.kind, path.join(cluster.kind.bin, "etcd"), flags, "ignore");
    cluster.members.push({ child, port: clientPort, ended: once(child, "close") });
    return timed(() => served(clientPort));
  });
}

/** @type {(run: Run, args: string[], bin?: string) => Promise<{ ms: number }>} */
const fromAfar = (run, args, bin) =>
  overLongLink(run.cluster.members[0].port, (port) => timed(() => etcdctl(run, port, args, bin)), FAR_ROUND_TRIP_MS);

/** @param {Run} run */
async function getWithPassword(run) {
  const { cluster, scratch } = run;
  const { certFile, keyFile } = makeCertificate(scratch);
  const [port] = await freePorts(1);
  const url = `https://127.0.0.1:${port}`;
  cluster.flags = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
  ];
  await cluster.launch();
  cluster.members[0].port = port;
  for (const line of ["user add root:secret", "user grant-role root root", "auth enable"])
    await etcdctl(run, port, [`--cacert=${certFile}`, ...line.split(" ")]);
  const get = [`--cacert=${certFile}`, "--user=root:secret", "get", "key"];
  await etcdctl(run, port, get);
  return fromAfar(run, get);
}

/**
 * Measures an import that grants a lease for each key, or the revert of those keys after their deletion.
 * @param {"import" | "revert"} command
 */
const leasedKeys = (command) => async (/** @type {Run} */ run) => {
  const { cluster, scratch } = run;
  // etcd's etcdctl has neither command, so ours runs against both servers.
  const ours = cluster.kind.name === "peer" ? path.join(root, "bin") : cluster.kind.bin;
  const { port } = cluster.members[0];
  const file = path.join(scratch, "keys.jsonl");
  const lineOf = (/** @type {number} */ n) =>
    `${JSON.stringify({ key: `/services/${n}`, value: "v".repeat(100), lease: n.toString(16), ttl: 3_600 })}\n`;
  fs.writeFileSync(file, Array.from({ length: LEASED_KEYS }, (_, i) => lineOf(i + 1)).join(""));
  const importing = ["import", file, "--ended-leases=grant"];
  if (command === "import") return fromAfar(run, importing, ours);

  await etcdctl(run, port, importing, ours);
  const { header } = JSON.parse(await etcdctl(run, port, ["del", "--prefix", "/services/", "-w", "json"]));
  return fromAfar(run, ["revert", "--prefix", "/services/", `--rev=${header.revision - 1}`], ours);
};

const duration = { unit: " ms", better: "less", figure: (/** @type {{ ms: number }} */ { ms }) => ms };

export const networkRows = {
  "link-snapshot": {
    ...duration,
    title: "30 ms link: `snapshot save` of 100 MB",
    run: transfer(({ scratch }) => ["snapshot", "save", `${scratch}/snapshot.db`]),
    goal: 1.3,
  },
  "link-get": {
    ...duration,
    title: "30 ms link: `get --prefix` of 100 MB",
    run: transfer(() => ["get", "--prefix", "k/"]),
    goal: 1.3,
  },
  "link-follower": {
    ...duration,
    title: "30 ms link: a new member starts, receives a snapshot of 100 MB and serves",
    flags: ["--snapshot-count=1000"],
    run: joinBySnapshot,
    goal: 1.3,
  },
  "far-get": {
    ...duration,
    title: "100 ms link: `get` with TLS and a password",
    startsItself: true,
    run: getWithPassword,
    goal: 1.5,
  },
  "far-snapshot": {
    ...duration,
    title: "100 ms link: `snapshot save` of 100 MB",
    async run(/** @type {Run} */ run) {
      await run.generate(DATA);
      return fromAfar(run, ["snapshot", "save", `${run.scratch}/snapshot.db`]);
    },
    goal: 1.3,
  },
  "far-revert": {
    ...duration,
    title: "100 ms link: our `revert` of 5,000 keys with a lease each",
    run: leasedKeys("revert"),
    goal: 60_000,
    goalIs: "limit",
  },
  "far-import": {
    ...duration,
    title: "100 ms link: our `import` of 5,000 keys, which grants a lease for each",
    run: leasedKeys("import"),
    goal: 60_000,
    goalIs: "limit",
  },
  "first-start-tls": {
    ...duration,
    title: "three new members with peer TLS, from their start until all serve",
    members: 3,
    hasPeerTls: true,
    startsItself: true,
    run: (/** @type {Run} */ { cluster }) =>
      timed(async () => {
        await cluster.launch();
        await Promise.all(cluster.members.map(({ port }) => served(port)));
      }),
    goal: 1,
  },
};
