import { expect, it } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { Snapshot } from "../../pb/raftpb.ts";
import { type InstallDeps, installSnapshot } from "./install-snapshot.ts";

it("reads all state from the new database before the snapshot's index counts as applied", async () => {
  const calls: string[] = [];
  /** Returns an object that records the calls of its methods. */
  const recorded = (name: string, fields: object = {}): unknown =>
    new Proxy(fields, {
      get: (_target, key) => Reflect.get(fields, key) ?? (() => void calls.push(`${name}.${String(key)}`)),
    });
  const allRecorded = (...names: string[]) => Object.fromEntries(names.map((name) => [name, recorded(name)]));
  const deps = allRecorded("applied", "apply", "received", "releases", "snapshotter", "transport", "verification");
  const cluster = recorded("cluster", { localId: 1n, members: () => [{ id: 1n }, { id: 2n }] });
  const store = {
    pause: () => calls.push("store.pause"),
    reload: (_backend: unknown, replace: () => Promise<void>) => replace().then(() => calls.push("store.reload")),
  };
  const auth = { store: recorded("auth") };
  const state = { ...allRecorded("alarms", "backend", "lessor"), auth, cluster, store };
  const snapshot = Snapshot.create({ metadata: { index: 7, term: 2 } });
  await installSnapshot(snapshot, { ...deps, state, env: { logger: silentLogger } } as unknown as InstallDeps);
  expect(calls.filter((call) => !["backend.peek", "backend.scan"].includes(call))).toEqual([
    "store.pause",
    "received.untilRoom",
    "verification.beforeInstall",
    "received.install",
    "store.reload",
    "auth.reload",
    "lessor.reload",
    "cluster.recover",
    "received.release",
    "alarms.reload",
    "apply.restored",
    "snapshotter.installed",
    "applied.reach",
    "transport.removeAllPeers",
    "transport.addPeer",
    "releases.changed",
    "verification.afterInstall",
  ]);
});
