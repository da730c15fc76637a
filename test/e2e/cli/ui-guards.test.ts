/** The guards of `etcdctl ui` that SECURITY.md promises. */
import { expect, test } from "vitest";
import { httpRequest } from "../harness/processes.ts";
import { startMember, startUi } from "../harness/web-page.ts";

test("ui answers only requests with its token, a loopback host and its own origin, and writes only with --write", async () => {
  await using etcd = await startMember();
  await etcd.put({ "/a": "secret" });
  await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`);
  const { origin } = new URL(ui.url);
  const value = { key: "/a", revision: 0 };
  expect((await ui.call("value", value, { origin })).text).toContain("secret");
  // As through ssh -L.
  expect((await ui.call("value", value, { host: "localhost:1", origin: "http://localhost:1" })).status).toBe(200);
  const refused = [
    await httpRequest(`${origin}/`),
    await httpRequest(`${origin}/api/value`, { method: "POST" }, JSON.stringify(value)),
    await httpRequest(`${origin}/${"x".repeat(32)}/`),
    await ui.call("value", value, { origin: "http://127.0.0.1:1" }),
    await ui.call("value", value, { origin: "null" }),
    await ui.call("value", value, { host: "127.0.0.1.example.com" }),
  ];
  expect(refused.map(({ status }) => status)).toEqual(refused.map(() => 403));
  expect((await ui.call("constructor", {})).status).toBe(404);
  expect((await httpRequest(`${ui.url}api/value`, { method: "POST" }, "{")).status).toBe(500);

  expect((await ui.call("put", { key: "/a", text: "new", modRevision: 2 })).text).toMatch(/read-only.*--write/);
  const revert = { key: "/", isFolder: true, revision: 1, keepsExisting: false, previewRevision: 2 };
  expect((await ui.call("revert", revert)).text).toMatch(/read-only.*--write/);
  const edits = [
    { action: "create", key: "/b", text: "new" },
    { action: "save", key: "/a", text: "new" },
    { action: "rename", key: "/a", to: "/b" },
    { action: "delete", key: "/a" },
    { action: "deleteFolder", key: "/" },
  ];
  const calls = [
    ...edits.flatMap((edit) => ["plan", "change"].map((name) => ui.call(name, { ...edit, revision: 2 }))),
    ui.call("undo", { id: 1 }),
    ui.call("revert", { deletion: 2, previewRevision: 2 }),
  ];
  for (const { text } of await Promise.all(calls)) expect(text).toMatch(/read-only.*--write/);
  expect(await etcd.ctl("get", "--prefix", "/")).toBe("/a\nsecret\n");
  expect(await ui.stop()).toBe(0);
});

test("ui --write changes nothing outside its prefix", async () => {
  await using etcd = await startMember();
  await etcd.put({ "/app/a": "1", "/other": "2" });
  await etcd.ctl("del", "/other");
  await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write", "/app/");
  const answers = [
    await ui.call("put", { key: "/other", text: "new", modRevision: 0 }),
    await ui.call("change", { action: "create", key: "/other", text: "new", revision: 0 }),
    await ui.call("change", { action: "rename", key: "/app/a", to: "/other", revision: 2 }),
    await ui.call("change", { action: "deleteFolder", key: "/", revision: 4 }),
    await ui.call("revert", { key: "/", isFolder: true, revision: 3, keepsExisting: true, previewRevision: 4 }),
  ];
  for (const { text } of answers) expect(text).toContain("is outside /app/");
  expect(await etcd.ctl("get", "--prefix", "/")).toBe("/app/a\n1\n");
});

test("ui --write deletes no claim whose disk Kubernetes would destroy", async () => {
  const claim = "/registry/persistentvolumeclaims/shop/data";
  const spec = { claimRef: { namespace: "shop", name: "data", uid: "1" }, persistentVolumeReclaimPolicy: "Delete" };
  await using etcd = await startMember();
  await etcd.put({
    [claim]: JSON.stringify({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { uid: "1" } }),
    "/registry/persistentvolumes/disk": JSON.stringify({
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { uid: "2" },
      spec,
    }),
  });
  const { header, kvs } = JSON.parse(await etcd.ctl("get", claim, "-w", "json"));
  await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
  const folder = "/registry/persistentvolumeclaims/";
  const answers = [
    await ui.call("change", { action: "delete", key: claim, revision: kvs[0].mod_revision }),
    await ui.call("change", { action: "deleteFolder", key: folder, revision: header.revision }),
    await ui.call("revert", {
      key: folder,
      isFolder: true,
      revision: 1,
      keepsExisting: false,
      previewRevision: header.revision,
    }),
  ];
  for (const { text } of answers) expect(text).toContain("kubectl patch pv disk");
  expect(await etcd.ctl("get", claim, "--keys-only")).toContain(claim);
});
