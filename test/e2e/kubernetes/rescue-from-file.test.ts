/** The search for the state before a deletion, in a snapshot that was saved after it. */
import path from "node:path";
import { fromBytes } from "@etcd-ts/cli";
import { readEncryptionConfig } from "@etcd-ts/kubernetes";
import { ALL_KEYS, KeySpool } from "@etcd-ts/sources";
import { expect, it } from "vitest";
import { rescuedKeys } from "../../../packages/undo/src/restore/rescued-keys.ts";
import { withSource } from "../../../packages/etcdutl/src/sources/open.ts";
import { temporaryFolder, writeChanges } from "../../../packages/etcdutl/src/testing/harness.ts";

const object = (kind: string, metadata = {}, rest = {}) =>
  JSON.stringify({ apiVersion: "v1", kind, metadata, ...rest });
const NAMESPACE = "/registry/namespaces/shop";
const MAP = "/registry/configmaps/shop/a";

const WHOLE = [
  [NAMESPACE, object("Namespace")],
  [MAP, object("ConfigMap")],
  ["/registry/configmaps/shop-db/a", object("ConfigMap")],
  ["/registry/events/shop/a", object("Event")],
] as const;
const DELETION = [
  [NAMESPACE, object("Namespace", { deletionTimestamp: "2026-01-01T00:00:00Z" })],
  [MAP],
  [NAMESPACE],
] as const;

function snapshot(changes: Parameters<typeof writeChanges>[1]): string {
  const file = path.join(temporaryFolder(), "s.db");
  writeChanges(file, changes);
  return file;
}

async function rescued(changes: Parameters<typeof writeChanges>[1], isPresent = false, place = {}) {
  const target = {
    place: { prefix: "/registry", resource: "namespaces", namespace: "", name: "shop", ...place },
    isPresent,
  };
  const lines: string[] = [];
  using spool = new KeySpool();
  const search = {
    spool,
    target,
    encryption: await readEncryptionConfig(""),
    given: undefined,
    report: (line: string) => lines.push(line),
  };
  const tool = { io: { err: { isTerminal: false } } } as never;
  const { keys } = await withSource(
    tool,
    { location: snapshot(changes) },
    { scope: ALL_KEYS, use: "history" },
    (source) => rescuedKeys(source, search),
  );
  return { err: lines.join("\n"), keys: keys.map(({ key }) => fromBytes(key)) };
}

it("a rescue takes a namespace from before the deletion that a snapshot has recorded, or else its latest state", async () => {
  for (let count = 0; count <= DELETION.length; count++) {
    const { keys, err } = await rescued([...WHOLE, ...DELETION.slice(0, count)]);
    expect(keys).toEqual([MAP, NAMESPACE]);
    expect(err).toContain(`as of revision 5, ${count === 0 ? "the latest in" : "just before its deletion"}`);
  }
  await expect(rescued(WHOLE.slice(2))).rejects.toThrow("is not in");
});

it("a rescue goes back to an earlier deletion only if the cluster has the namespace that was made since", async () => {
  const changes = [...WHOLE, ...DELETION, WHOLE[0]];
  expect((await rescued(changes, true)).keys).toEqual([MAP, NAMESPACE]);
  expect((await rescued(changes, false)).keys).toEqual([NAMESPACE]);
});

it("a rescue takes an object that went with its namespace from before that began", async () => {
  const { err } = await rescued([...WHOLE, ...DELETION], false, {
    resource: "configmaps",
    namespace: "shop",
    name: "a",
  });
  expect(err).toContain("as of revision 5, just before the deletion of namespaces/shop began");
});
