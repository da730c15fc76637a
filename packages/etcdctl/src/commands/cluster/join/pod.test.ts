// `cluster join` on a StatefulSet in memory.
import { beforeEach, expect, it } from "vitest";
import type { FakeCluster } from "../../../testing/hosts/cluster.ts";
import { FakePods } from "../../../testing/pods/cluster.ts";

const JOIN = "join pod/etcd-2";
const JOINED = ["stop", "admit c", "write", "start", "promote"];
const RELEASE = /has a placeholder image.*\n {2}kubectl --context=staging --namespace=shop delete pod\/etcd-2\n$/s;
let pods: FakePods;
let cluster: FakeCluster;
beforeEach(() => {
  pods = new FakePods();
  cluster = pods.cluster;
  cluster.kill("c");
});

const pod = () => pods.api.pods[2]!;
const container = () => pod().spec.containers[0]!;
const set = (target: object | undefined, fields: object): unknown => Object.assign(target!, fields);
const addFlag = (flag: string): unknown => container().command!.push(flag);
const fail = (calls: RegExp): unknown => set(pods.api, { failing: calls });
const at = (event: string, action: () => unknown): unknown => set(cluster.after, { [event]: action });
const voters = () => cluster.history.members.map(({ name, isLearner }) => (isLearner ? "learner" : name));
const changes = () => pods.api.calls.filter((call) => / (?:patch pod\/|delete pod\/)/.test(call));

it("cluster join replaces the member of a pod, keeps its data, and then changes nothing", async () => {
  const old = pods.host.data!;
  const { exit, out, err } = await pods.run(`${JOIN} -w json`);
  expect([exit, cluster.events, voters()], err).toEqual([0, JOINED, ["a", "b", "c"]]);
  expect(err).toContain("the namespace shop of kubectl's context staging");
  expect(JSON.parse(out)).toMatchObject({ pod: "etcd-2", namespace: "shop", kubeContext: "staging", removedId: "c" });
  expect(JSON.parse(out).keptDir).toMatch(/^\/var\/lib\/member\.replaced-/);
  expect([...pods.host.disks.values()]).toContain(old);
  expect(changes().filter((call) => !/^--context=staging --namespace=shop \w+ pod\/etcd-2 /.test(call))).toEqual([]);

  pods.api.calls.length = 0;
  fail(/^auth/);
  expect([(await pods.run(JOIN)).exit, changes()]).toEqual([0, []]);
});

it("cluster join gives its calls more time through the tunnel, and sets no limit to the snapshot", async () => {
  await pods.run(JOIN);
  const unlimited = pods.calls.filter((call) => !call.includes("--command-timeout=15s"));
  expect(unlimited).toEqual([expect.stringContaining("snapshot save")]);
});

it("cluster join does not hold a pod in a dry run, or if the operator says no, and ends its helper", async () => {
  expect((await pods.run(`${JOIN} --dry-run --yes -n shop --kube-context other --helper-image box`)).exit).toBe(0);
  expect(changes().at(-1)).toMatch(/^--context=other .*"image":"box"/);
  expect(pods.api.calls.at(-1)).toContain("/dev/shm/etcd-join-");
  expect([(await pods.run(JOIN, { answer: "n" })).exit, cluster.events]).toEqual([1, []]);
});

it.each<[string, () => unknown, RegExp]>([
  ["the pod is missing", () => set(pods.api.pods, { 2: undefined }), /does not exist/],
  ["the pod is not scheduled", () => set(pod().spec, { nodeName: undefined }), /is not scheduled/],
  ["the pod stays terminating", () => set(pod().metadata, { deletionTimestamp: "now" }), /Error: .* is terminating/],
  ["the pod has no StatefulSet", () => set(pod().metadata, { ownerReferences: [] }), /belongs to no StatefulSet/],
  ["a file has the settings", () => addFlag("--config-file=/e.yml"), /in the file \/e.yml/],
  [
    "a shell computes the flags",
    () => set(container(), { command: ["sh", "-c", "etcd --name $N"] }),
    /a shell command/,
  ],
  ["a Secret may have settings", () => set(container(), { envFrom: [{ secretRef: { name: "s" } }] }), /the Secret s/],
  [
    "a Secret has a directory",
    () => set(container(), { env: [{ name: "ETCD_WAL_DIR", valueFrom: { secretKeyRef: {} } }] }),
    /wal-dir is \$\(ETCD_WAL_DIR\)/,
  ],
  ["only the image has the settings", () => set(container(), { command: undefined }), /sets name/],
  ["the peer URL has the pod's IP", () => addFlag("--initial-advertise-peer-urls=http://10.0.0.3:2380"), /pod's IP/],
  [
    "an operator owns the StatefulSet",
    () => set(pods.api.set.metadata, { ownerReferences: [{ kind: "Etcd", name: "e", controller: true }] }),
    /belongs to the Etcd e/,
  ],
  ["a rollout is due", () => set(pods.api.set.status, { updateRevision: "2" }), /a rollout of/],
  ["the pod is scaled away", () => set(pods.api.set.spec, { replicas: 2 }), /has 2 replicas/],
  [
    "an earlier pod must be ready",
    () => set(pods.api.set.spec, { podManagementPolicy: "OrderedReady" }),
    /that pod first/,
  ],
  ["the data is on no claim", () => set(pod().spec, { volumes: [{ name: "data" }] }), /not on a volume claim/],
  ["the WAL is on no claim", () => addFlag("--wal-dir=/wal"), /\/wal of pod\/etcd-2 is not on/],
  ["the user may add no helper", () => fail(/can-i.*ephemeral/), /pods\/ephemeralcontainers.*containers\.md/s],
  ["the user may not exec", () => fail(/can-i.*exec/), /create on pods\/exec/],
  ["the user may not delete", () => fail(/can-i delete/), /may not delete/],
  ["a policy forbids the hold", () => fail(/--dry-run=server/), /cannot change the image/],
  ["a policy forbids the helper", () => fail(/^patch.*ephemeral/), /cannot add an ephemeral container.*kubectl 1.32/s],
  [
    "the image has no shell",
    () => set(pods.api, { helperState: { terminated: { reason: "StartError" } } }),
    /StartError.*--helper-image/s,
  ],
  ["the helper lacks a program", () => fail(/command -v/), /does not work with the image registry\/etcd:v3.5.30\n/],
  ["the volume cannot be read", () => fail(/isRootWritable/), /cannot read \/var\/lib\/etcd/],
  ["the database cannot be copied", () => fail(/tail -c/), /cannot copy the database/],
  [
    "the database arrives in part",
    () => set(pods, { flaw: "stalled download" }),
    /cannot copy the database.*38 B of 200 B/,
  ],
  [
    "its start script would run `member update`",
    () => {
      for (const host of cluster.hosts.values()) set(host.process ?? host, { version: "3.5.17" });
      set(container(), { env: [{ name: "ETCD_DISABLE_STORE_MEMBER_ID", value: "yes" }] });
    },
    /Remove that variable/,
  ],
  ["a write tears the copy", () => set(pods, { flaw: "torn download" }), /changed while it was copied/],
  ["the pod is ahead of the cluster", () => set(pods.host.data, { revision: 101 }), /revision 101.*not delete its/s],
  [
    "the cluster is empty, and the pod's database is damaged",
    () => [..."abc"].map((name) => set(cluster.host(name).data, { revision: name === "c" ? undefined : 1 })),
    /the cluster is empty/,
  ],
  ["no other pod answers", () => cluster.kill("a", "b"), /a:2379: no answer.*flags for TLS/s],
  ["the cluster has no leader", () => cluster.kill("b"), /has no leader.*do not answer: b, c\./s],
  ["force-new-cluster is set", () => addFlag("--force-new-cluster"), /force-new-cluster is set/],
  ["a setting is there twice", () => set(container(), { env: [{ name: "ETCD_NAME", value: "c" }] }), /its flag/],
  ["its release is older", () => set(container(), { image: "bitnami/etcd:3.4.16-r0" }), /Install that version/],
  ["the volume is too small", () => set(pods.freeKb, { volume: 1000 }), /pod\/etcd-2:\/var\/lib has .* free.*Enlarge/s],
  ["this machine's disk is too small", () => set(pods.freeKb, { here: 1000 }), /this machine:.* free/],
  ["the quorum is lost during the question", () => at("question", () => cluster.kill("b")), /cannot add/],
  [
    "the pod is replaced during the question",
    () => at("question", () => set(pod().metadata, { uid: "next" })),
    /was deleted during this run/,
  ],
])("cluster join does not hold a pod if %s", async (_, change, error) => {
  change();
  const { exit, err } = await pods.run(JOIN);
  expect(err).toMatch(error);
  expect([exit, cluster.events]).toEqual([1, []]);
  expect(err).toMatch(/Nothing was changed\.\n$/);
});

it.each<[string, () => unknown]>([
  ["the connection is lost several times during the copy", () => set(pods, { flaw: "cut download" })],
  [
    "only --initial-cluster has its peer URL",
    () => {
      set(container(), { command: container().command!.filter((word) => !word.startsWith("--initial-")) });
      addFlag("--initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380");
    },
  ],
  [
    "its image is too new to obey ETCD_DISABLE_STORE_MEMBER_ID",
    () => set(container(), { env: [{ name: "ETCD_DISABLE_STORE_MEMBER_ID", value: "yes" }] }),
  ],
  ["its volume is empty", () => pods.host.disks.clear()],
  ["its database is damaged", () => set(pods.host.data, { revision: undefined })],
  [
    "only a deletion updates it",
    () => [
      set(pods.api.set.status, { updateRevision: "2" }),
      set(pods.api.set.spec, { updateStrategy: { type: "OnDelete" } }),
    ],
  ],
  [
    "a start script takes its variables, of which a Secret has only a password",
    () => {
      pods.api.configMaps.set("env", { DATA_DIR: "/var/lib/etcd" });
      set(pod().metadata.labels, { member: "c" });
      const env = [
        { name: "ETCD_NAME", valueFrom: { fieldRef: { fieldPath: "metadata.labels['member']" } } },
        { name: "ETCD_ROOT_PASSWORD", valueFrom: { secretKeyRef: {} } },
        { name: "ETCD_ADVERTISE_CLIENT_URLS", value: "http://$(ETCD_NAME):2379" },
        { name: "ETCD_INITIAL_ADVERTISE_PEER_URLS", value: "http://$(ETCD_NAME):2380" },
      ];
      const envFrom = [{ prefix: "ETCD_", configMapRef: { name: "env" } }];
      set(container(), { command: ["bash", "/setup.sh"], env, envFrom });
    },
  ],
])("cluster join replaces the member of a pod if %s", async (_, change) => {
  change();
  const { exit, err } = await pods.run(JOIN);
  expect([exit, cluster.events], err).toEqual([0, JOINED]);
});

it("cluster join uses no tunnel where the members' own URLs answer, and refuses the endpoints of another cluster", async () => {
  const env = { ETCDCTL_ENDPOINTS: "http://a:2379" };
  expect((await pods.run(`${JOIN} --dry-run`, { env })).exit).toBe(0);
  expect(pods.api.calls.join()).not.toContain("port-forward");

  cluster.launch(cluster.host("other"));
  const { err } = await pods.run(JOIN, { env: { ETCDCTL_ENDPOINTS: "http://other:2379" } });
  expect([err, cluster.events]).toEqual([expect.stringContaining("are not those of the StatefulSet etcd"), []]);
});

it("cluster join refuses endpoints at which the member of a stopped pod answers, as in a twin of its cluster", async () => {
  cluster.launch(pods.host);
  pods.api.stopped.add(2);
  const { exit, err } = await pods.run(JOIN, { env: { ETCDCTL_ENDPOINTS: "http://a:2379" } });
  expect([exit, err]).toEqual([1, expect.stringContaining("are not those of the StatefulSet etcd")]);
});

it("cluster join waits for a member that is connected to its peers, but does not answer yet", async () => {
  cluster.launch(pods.host);
  set(pods.host, { login: "unreachable" });
  expect((await pods.run(JOIN)).err).toContain("still runs in the cluster");

  const { sleep } = pods;
  pods.sleep = (ms) => sleep.call(pods, ms).then(() => void set(pods.host, { login: "works" }));
  expect([(await pods.run(JOIN)).out, cluster.events]).toEqual([expect.stringContaining("healthy voter already"), []]);
});

it("cluster join reads the members again after the hold, whose hook may have changed them", async () => {
  at("stop", () => set(cluster.history.members[2], { id: "added-by-a-script" }));
  const { out } = await pods.run(`${JOIN} -w json`);
  expect([JSON.parse(out).removedId, voters()]).toEqual(["added-by-a-script", ["a", "b", "c"]]);
});

it.each<[string, () => unknown, RegExp, number]>([
  ["the kubelet has not seen the hold", () => set(pods.api, { isKubeletDown: true }), /has not stopped etcd/, 0],
  ["Ctrl-C comes after the hold", () => at("stop", pods.interrupt), /interrupted/, 1],
  ["the upload fails", () => fail(/cat >/), /cannot store/, 2],
  ["the upload arrives in part", () => set(pods, { flaw: "short upload" }), /cut off on its way/, 2],
  [
    "another run takes over",
    () => at("upload", () => set(container(), { image: `${container().image}0` })),
    /perhaps by another join/,
    2,
  ],
  ["the exchange fails", () => fail(/member_removal/), /cannot replace the data directory/, 2],
  ["the deletion fails", () => fail(/^delete/), /cannot delete/, 3],
])("cluster join says that the pod is held if %s, and then goes on", async (_, change, error, done) => {
  change();
  const { err } = await pods.run(JOIN);
  expect(err).toMatch(error);
  expect([err, cluster.events]).toEqual([expect.stringMatching(RELEASE), JOINED.slice(0, done)]);

  set(pods.api, { failing: undefined, isKubeletDown: false });
  pods.flaw = undefined;
  delete cluster.after["upload"];
  expect((await pods.run(`${JOIN} --dry-run`)).out).toMatch(RELEASE);
  expect(changes().at(-1)).toContain('"image":"registry/etcd:v3.5.30"');
  expect([(await pods.run(JOIN)).exit, voters()]).toEqual([0, ["a", "b", "c"]]);
});

it("cluster join writes nothing to a pod that has taken the place of the held one", async () => {
  at("admit c", () => pods.api.replace(2));
  const { err } = await pods.run(JOIN);
  expect(err).toMatch(/was deleted during this run.*the same command again\.\n$/s);
  expect(cluster.events).not.toContain("write");
  expect([(await pods.run(JOIN)).exit, voters()]).toEqual([0, ["a", "b", "c"]]);
});

it("cluster join only promotes the learner of a pod that an interrupted run has released", async () => {
  at("start", pods.interrupt);
  expect((await pods.run(JOIN)).err).not.toContain("placeholder");
  expect([(await pods.run(JOIN)).exit, cluster.events]).toEqual([0, JOINED]);
});

it("cluster join removes the uploads of other runs only when it holds the pod, and counts them as room", async () => {
  const removals = () => pods.api.calls.filter((call) => call.endsWith("/var/lib/.etcd-join-"));
  pods.freeKb.volume = 128 * 1024;
  expect((await pods.run(`${JOIN} --dry-run`)).err).toContain("Enlarge");

  pods.stagedKb = 1_000_000;
  expect((await pods.run(JOIN, { answer: "n" })).err).toContain("aborted");
  expect(removals()).toEqual([]);
  expect([(await pods.run(JOIN)).exit, removals().length]).toEqual([0, 1]);
});

it("cluster join fails each time if a start script makes etcd list the learner as a voter", async () => {
  for (const _ of [1, 2]) {
    at("start", () => set(cluster.history.members[2], { isLearner: false }));
    const { exit, err } = await pods.run(JOIN);
    expect([exit, voters()]).toEqual([1, ["a", "b"]]);
    expect(err).toMatch(/has not promoted it.*was removed again/s);
  }
  expect([(await pods.run(JOIN)).exit, voters()]).toEqual([0, ["a", "b", "c"]]);
});

it("cluster join replaces a member that etcd lists as a voter, if a snapshot shows that it has no vote", async () => {
  cluster.launch(pods.host);
  expect([(await pods.run(JOIN)).out, cluster.events]).toEqual([expect.stringContaining("voter already"), []]);

  pods.withoutVote = "c";
  const { exit, out } = await pods.run(JOIN);
  expect([exit, out, cluster.events]).toEqual([0, expect.stringContaining("has no vote"), JOINED]);
});

it.each(["registry:5000/etcd", "registry:5000/etcd:v3.5.30", `registry:5000/etcd:v3.5.30@sha256:${"a".repeat(64)}`])(
  "cluster join holds a pod of the image %s with a well-formed name that no content can have",
  async (image) => {
    set(container(), { image });
    fail(/^delete/);
    await pods.run(JOIN);
    expect(container().image).toMatch(/^registry:5000\/etcd@sha256:0{56}[\da-f]{8}$/);
    expect(Object.values(pod().metadata.annotations!)).toEqual([image]);
  },
);

it("cluster join accepts a learner that somebody else has promoted, if etcd cannot list it wrongly", async () => {
  for (const host of cluster.hosts.values()) set(host.process ?? host, { version: "3.5.31" });
  at("start", () => set(cluster.history.members[2], { isLearner: false }));
  expect([(await pods.run(JOIN)).exit, cluster.events, voters()]).toEqual([0, JOINED.slice(0, -1), ["a", "b", "c"]]);
});

it.each([
  ["itself", "c", true],
  ["a member that the cluster lacks", "founder", true],
  ["the member that was left after its removal", "a", false],
])("cluster join tells whether a pod has run alone, if its data lists only %s", async (_, id, isWarned) => {
  set(pods, { listed: [{ id, name: id, peerURLs: [], clientURLs: [] }] });
  const { exit, out } = await pods.run(`${JOIN} --dry-run`);
  expect([exit, out.includes("a cluster of its own")]).toEqual([0, isWarned]);
});

it("cluster join shows the log of a pod whose learner exits", async () => {
  pods.host.exitsWith = "panic";
  expect((await pods.run(JOIN)).err).toMatch(/has exited.*the last words/s);
  expect(cluster.events).toEqual(JOINED.slice(0, -1));
});

it.each([
  ...["doctor", "recover", "defrag", "restart", "restore s.db"].map((name) => [`${name} pod/etcd-2`, "containers.md"]),
  ["join pod/etcd-1 pod/etcd-2", "takes one pod"],
  ["join pod/etcd-2 --unit etcd", "takes one pod"],
  ["join pod/", "does not have the form"],
  ["join etcd-2 -n shop", "--kube-namespace is for a pod"],
])("cluster %s is refused before kubectl runs", async (line, error) => {
  const { exit, err } = await pods.run(line);
  expect([exit, err, pods.api.calls]).toEqual([128, expect.stringContaining(error), []]);
});
