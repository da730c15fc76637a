import { expect, test } from "vitest";
import { Kubernetes, object, ownedBy, SHOP, volume } from "../../testing/kubernetes.ts";

const CLAIM = "persistentvolumeclaims/shop/data";
const DISK = "persistentvolumes/disk";
const DOOMED = { [DISK]: volume("data", { persistentVolumeReclaimPolicy: "Delete" }) };
const RETAIN = `kubectl patch pv disk -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'`;
const REVERT_CLAIMS = ["--prefix", "/registry/persistentvolumeclaims/", "--rev=1"];

test("revert deletes a claim only once its volume is retained", async () => {
  const cluster = new Kubernetes(DOOMED);
  expect(await cluster.refusal(...REVERT_CLAIMS)).toContain(RETAIN);
  expect(await cluster.refusal("--prefix", "/registry/", "--rev=1")).toContain(RETAIN);
  cluster.write({ [DISK]: volume("data") });
  expect((await cluster.revert(...REVERT_CLAIMS)).out).toBe("0 keys put, 1 key deleted\n");
});

test("--undo deletes a claim only once its volume is retained", async () => {
  const cluster = new Kubernetes().remove(/claims/);
  const [undo = ""] = /--undo=\S+/.exec((await cluster.revert("-n", "shop", "--object=pvc/data")).err) ?? [];
  expect(await cluster.write(DOOMED).refusal("-n", "shop", undo)).toContain(RETAIN);
  cluster.write({ [DISK]: volume("data") });
  expect((await cluster.revert("-n", "shop", undo)).out).toBe("0 keys put, 1 key deleted\n");
});

test("revert does not delete what owns a claim, even indirectly, but deletes other objects", async () => {
  const claim = object("PersistentVolumeClaim", "data", ownedBy("ReplicaSet", "web-1"));
  const cluster = new Kubernetes({ ...DOOMED, [CLAIM]: claim });
  expect(await cluster.refusal("/registry/deployments/shop/web", "--rev=1")).toContain(RETAIN);
  expect((await cluster.revert("/registry/pods/shop/web-1-a", "--rev=1")).out).toBe("0 keys put, 1 key deleted\n");
});

test("revert does not overwrite a claim with an earlier one of its name", async () => {
  const earlier = object("PersistentVolumeClaim", "data", { metadata: { uid: "earlier" } });
  const cluster = new Kubernetes({ ...DOOMED, [CLAIM]: earlier }).write({ [CLAIM]: SHOP[CLAIM] });
  expect(await cluster.refusal(`/registry/${CLAIM}`, "--rev=2")).toContain(RETAIN);
});

test("revert deletes no claim if it cannot read the volumes", async () => {
  const encrypted = new Kubernetes({ [DISK]: "k8s:enc:aescbc:v1:key:0123456789abcdef" });
  expect(await encrypted.refusal(...REVERT_CLAIMS)).toContain("add --encryption-config");
  const denied = new Kubernetes();
  denied.store.readable = ["/registry/persistentvolumeclaims/"];
  expect(await denied.refusal(...REVERT_CLAIMS)).toContain("permission denied");
});
