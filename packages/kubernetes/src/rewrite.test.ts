import fs from "node:fs";
import { gunzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { encodeObject, mayBeMarked, withOwners, withoutDeletionMark } from "./encode.ts";
import { forApply } from "./for-apply.ts";
import { storedObject } from "./object.ts";
import { fieldAt, type KubernetesObject, listAt } from "./values.ts";

const samples = gunzipSync(fs.readFileSync(new URL("testdata/objects.jsonl.gz", import.meta.url)))
  .toString()
  .trim()
  .split("\n")
  .map((line) => JSON.parse(line) as { name: string; value: string })
  .map(({ name, value }) => ({ name, value: Buffer.from(value, "base64") }));

test("withOwners() removes the owners of an object of each kind, and puts them back", () => {
  const owned = samples.filter(({ value }) => fieldAt(storedObject(value), "metadata", "ownerReferences"));
  expect(owned.length).toBeGreaterThan(50);
  for (const { name, value } of owned) {
    const owners = listAt(storedObject(value), "metadata", "ownerReferences") as KubernetesObject[];
    const without = withOwners(value, []);
    expect(fieldAt(storedObject(without), "metadata", "ownerReferences"), name).toBeUndefined();
    expect(storedObject(withOwners(without, owners)), name).toEqual(storedObject(value));
  }
});

test("withOwners() keeps all digits of the integers of a custom resource", () => {
  const text = '{"apiVersion":"a/v1","kind":"B","metadata":{},"size":9007199254740993}';
  expect(Buffer.from(withOwners(withOwners(Buffer.from(text), [{ uid: "1" }]), [])).toString()).toBe(text);
});

test("encodeObject() writes what the decoder reads", () => {
  const metadata = { name: "a", labels: { b: "c" }, creationTimestamp: "2026-01-02T03:04:05Z" };
  const object = {
    apiVersion: "v1",
    kind: "RangeAllocation",
    metadata,
    range: "1-9",
    data: Buffer.alloc(300, 7).toString("base64"),
  };
  expect(storedObject(encodeObject(object, Buffer.from("k8s\0")))).toEqual(object);
});

function applied(object: object) {
  const notes: string[] = [];
  const value = forApply(Buffer.from("key"), Buffer.from(JSON.stringify(object)), (line) => notes.push(line));
  return { ...JSON.parse(Buffer.from(value).toString()), notes };
}

test("forApply() keeps the node ports and the address that a client has chosen", () => {
  const ports = [80, 81].map((port) => ({ port, protocol: "TCP", nodePort: 30000 + port }));
  const fieldsV1 = { "f:spec": { "f:ports": { 'k:{"port":81,"protocol":"TCP"}': { "f:nodePort": {} } } } };
  const service = { apiVersion: "v1", kind: "Service", metadata: { managedFields: [{ fieldsV1 }] } };
  expect(applied({ ...service, spec: { ports, clusterIP: "10.96.0.9", clusterIPs: ["10.96.0.9"] } }).spec).toEqual({
    ports: [{ port: 80, protocol: "TCP" }, ports[1]],
  });
  expect(applied({ ...service, spec: { clusterIP: "None" } }).spec).toEqual({ clusterIP: "None" });
});

test("forApply() keeps a claim's volume, and says how to free it", () => {
  const metadata = { name: "data", uid: "1", annotations: { "pv.kubernetes.io/bind-completed": "yes" } };
  const claim = { apiVersion: "v1", kind: "PersistentVolumeClaim", spec: { volumeName: "disk" } };
  expect(applied({ ...claim, metadata, status: { phase: "Bound" } })).toEqual({
    ...claim,
    metadata: { name: "data" },
    notes: [expect.stringContaining("kubectl patch pv disk")],
  });
  expect(() => applied({ other: 1 })).toThrow("key is not an object of Kubernetes");
});

test("withoutDeletionMark() makes a terminating namespace active, and keeps its own finalizers", () => {
  const kept = { name: "shop", labels: { b: "c" }, finalizers: ["example.com/cleanup"] };
  const marks = { deletionTimestamp: "2026-01-02T03:04:05Z", finalizers: ["foregroundDeletion", ...kept.finalizers] };
  const kind = { apiVersion: "v1", kind: "Namespace" };
  const marked = { ...kind, metadata: { ...kept, ...marks }, spec: {}, status: { phase: "Terminating" } };
  for (const like of ["k8s\0", "{"]) {
    const value = encodeObject(marked, Buffer.from(like));
    expect([value, withoutDeletionMark(value), value.subarray(0, 12)].map(mayBeMarked)).toEqual([true, false, false]);
    expect(storedObject(withoutDeletionMark(value))).toEqual({
      ...kind,
      metadata: kept,
      spec: { finalizers: ["kubernetes"] },
      status: { phase: "Active" },
    });
  }
});
