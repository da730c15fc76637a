import fs from "node:fs";
import { gunzipSync } from "node:zlib";
import { toBytes } from "@etcd-ts/cli";
import { KeyValue, RangeResponse } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { etcdctl } from "../testing/harness.ts";

const folder = new URL("../../../kubernetes/src/testdata/", import.meta.url);

/** An object as etcd stores it, in base64, and as Kubernetes prints it. */
interface Sample {
  readonly name: string;
  readonly value: string;
  readonly yaml: string;
}

const samples = (lines: string): Sample[] =>
  lines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Sample);
const objects = samples(gunzipSync(fs.readFileSync(new URL("objects.jsonl.gz", folder))).toString());
const recorded = samples(fs.readFileSync(new URL("recorded.jsonl", folder), "utf8"));

const kv = (key: string, value: Uint8Array | string, modRevision = 2): KeyValue =>
  KeyValue.create({ key: toBytes(key), value: typeof value === "string" ? toBytes(value) : value, modRevision });
const kvOf = ({ name, value }: Sample): KeyValue => kv(`/registry/${name}`, Buffer.from(value, "base64"));
const stored = (...kvs: KeyValue[]) => ({ answers: { Range: () => RangeResponse.create({ kvs, count: kvs.length }) } });

test("get -w yaml prints objects of all stable kinds byte for byte as Kubernetes does", async () => {
  expect(objects.length).toBeGreaterThan(50);
  const words = ["get", "--prefix", "/registry/", "-w", "yaml", "--print-value-only", "--show-managed-fields"];
  const { out } = await etcdctl(words, stored(...objects.map(kvOf)));
  const documents = out.split(/^---\n/m);
  for (const [i, { name, yaml }] of objects.entries()) expect(documents[i], name).toBe(yaml);
});

test("get -w yaml prints objects of an old cluster without the empty fields that Kubernetes has removed", async () => {
  const { out } = await etcdctl(
    ["get", "--prefix", "/", "-w", "yaml", "--print-value-only"],
    stored(...recorded.map(kvOf)),
  );
  expect(parseAllDocuments(out).map((document) => document.toJS())).toEqual(recorded.map(({ yaml }) => parse(yaml)));
});

test("get -w yaml shows objects and other values beside their keys, and no managed fields", async () => {
  const deployment = objects.find(({ name }) => name === "apps.v1.Deployment") as Sample;
  const { out } = await etcdctl(["get", "--prefix", "/", "-w", "yaml"], stored(kvOf(deployment), kv("/a", "text")));
  const { kvs } = parse(out) as { kvs: { key: string; value: { kind: string; metadata: object } }[] };
  expect(kvs.map(({ key, value }) => [key, value.kind])).toEqual([
    ["/registry/apps.v1.Deployment", "Deployment"],
    ["/a", undefined],
  ]);
  expect(kvs[0]?.value.metadata).toMatchObject({ name: "nameValue", labels: { labelsKey: "labelsValue" } });
  expect(kvs[0]?.value.metadata).not.toHaveProperty("managedFields");
});

test("get suggests -w yaml for objects on a terminal, and otherwise prints only the bytes", async () => {
  const [pod] = recorded as [Sample];
  const onTerminal = await etcdctl(["get", "/pod"], { ...stored(kvOf(pod)), isTerminal: true });
  expect(onTerminal.err).toBe("Kubernetes objects are readable with: -w yaml\n");
  const piped = await etcdctl(["get", "/pod", "--print-value-only"], stored(kvOf(pod)));
  expect([piped.err, Buffer.from(toBytes(piped.out)).toString("base64")]).toEqual([
    "",
    Buffer.concat([Buffer.from(pod.value, "base64"), Buffer.from("\n")]).toString("base64"),
  ]);
});

test("history shows which fields of an object have changed", async () => {
  const [, pod] = recorded as [Sample, Sample];
  const after = Buffer.from(Buffer.from(pod.value, "base64").toString("latin1").replace("perl", "ruby"), "latin1");
  const states = [kv("/pod", after, 8), kv("/pod", Buffer.from(pod.value, "base64"), 5)];
  const Range = ({ revision }: { revision: number }) =>
    RangeResponse.create({
      kvs: states.filter(({ modRevision }) => revision === 0 || modRevision <= revision).slice(0, 1),
    });
  const { out } = await etcdctl(["history", "/pod", "--limit=1"], { answers: { Range } });
  expect(out).toBe(
    'revision 8: PUT 1576 bytes\n  - spec.containers[0].image: "perl"\n  + spec.containers[0].image: "ruby"\n',
  );
});

test("get -w yaml --print-value-only prints the other objects beside encrypted ones, with one warning for each key", async () => {
  const secrets = ["a", "b"].map((name) => kv(`/registry/secrets/${name}`, "k8s:enc:kms:v2:vault:sealed"));
  const words = ["get", "--prefix", "/registry/", "-w", "yaml"];
  const cluster = stored(kvOf(recorded[0] as Sample), ...secrets);
  const { exit, out, err } = await etcdctl([...words, "--print-value-only"], cluster);
  expect(exit).toBe(0);
  expect(parseAllDocuments(out).map((document) => typeof document.toJS())).toEqual(["object", "string", "string"]);
  expect(err).toMatch(/^Warning: \/registry\/secrets\/a is encrypted with kms:v2:vault.*\n$/);
  expect(await etcdctl([...words, "--for-apply"], cluster)).toMatchObject({ exit: 1, out: "" });
});
