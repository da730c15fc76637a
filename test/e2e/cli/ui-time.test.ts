/** The Time view of `etcdctl ui`, on a cluster, a snapshot and a backup. */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { describe, expect, test } from "vitest";
import { hasBrowser, openPage, shows, startMember, startUi } from "../harness/web-page.ts";

describe.skipIf(!hasBrowser)("in a browser", () => {
  test("a deletion among locks is one entry, which comes back as it was, and can be found by name and time", async () => {
    await using etcd = await startMember();
    const routes = Array.from({ length: 6 }, (_, i) => `/apisix/routes/${i}`);
    const all = (value: string) => Object.fromEntries(routes.map((key) => [key, value]));
    await etcd.put({ ...all("old"), "/users/revoked": "key" });
    await etcd.ctl("del", "/users/revoked");
    await using _traffic = await etcd.lockTraffic();
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/time`);
    const { page, region, selection, click } = view;
    await shows(region("Deletions"), "key /users/revoked");
    await etcd.put(all("new"));
    const before = await etcd.ctl("get", "--prefix", "/apisix/");
    const time = new Date().toISOString();
    // From this process, because the other traffic would split the entry if one command were slow to start.
    await using client = await connect({ endpoints: etcd.member.endpoint });
    for (const key of routes) await client.lock("/locks/script").do(() => client.delete(key));

    await page.getByLabel("Revision or time").fill("1h ago");
    await page.keyboard.press("Enter");
    await shows(page.getByRole("alert"), "etcd records no times");
    await page.getByLabel("Revision or time").fill(time);
    await page.keyboard.press("Enter");
    await shows(view.row("/apisix/"), "deleted6");
    await click("By time");
    await page.getByRole("img", { name: "Keys deleted, by time" }).waitFor();

    await page.getByLabel("Revision or time").fill("teatime");
    await page.keyboard.press("Enter");
    await shows(page.getByRole("alert"), "is not a time");
    await region("Deletions").getByRole("link", { name: "key /users/revoked" }).click();
    await page.getByRole("alert").waitFor({ state: "detached" });

    await region("Deletions").getByRole("link", { name: "6 keys under /apisix/routes/" }).click();
    expect(await region("Deletions").getByRole("link").count()).toBe(2);
    await click("Bring back…");
    const [{ command }] = JSON.parse(await etcd.ctl("deletions", "-w", "json")).deletions;
    await shows(region("Bring back"), command);
    await shows(region("Bring back"), "This would put 6 keys");
    await view.expectAccessible();
    await click("Make these changes");
    await shows(region("Bring back"), /6 keys put.*restored/is);
    expect(await etcd.ctl("get", "--prefix", "/apisix/")).toBe(before);
    expect(await etcd.ctl("get", "/users/revoked")).toBe("");
    await region("Deletions").getByRole("link", { name: "/apisix/routes/" }).waitFor({ state: "detached" });

    await page.goto(`${ui.url}#/keys?find=REVOKED`);
    await page.getByRole("link", { name: "Search deleted keys" }).click();
    await region("Deletions").getByRole("link", { name: "key /users/revoked" }).click();
    await selection.getByRole("link", { name: "/users/revoked" }).click();
    await shows(selection.locator(".value"), "key");
  });

  test("the first view follows a loss, and a part of it comes back with a plan and a verdict", async () => {
    await using etcd = await startMember();
    await using client = await connect({ endpoints: etcd.member.endpoint });
    // More keys than the page lists.
    const routes = ["a", "b", "c", ...Array.from({ length: 200 }, (_, i) => `x${i}`)].map((name) => `/routes/${name}`);
    await Promise.all([...routes, "/old"].map((key) => client.put(key, "1")));
    await client.delete("/old");
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(ui.url);
    const { page, region, click } = view;
    await shows(page.locator(".loss"), "Deleted and not back: key /old");
    await client.kv.delete("/routes/", { prefix: true });
    await shows(page.locator(".loss"), "Deleted and not back: 203 keys under /routes/ (203 missing)");
    await page.getByRole("link", { name: "Show what is missing" }).click();
    await region("Deletions").getByRole("link", { name: "203 keys under /routes/" }).click();
    await page.getByRole("checkbox", { name: "Select /routes/b" }).uncheck();
    await click("Bring back…");
    await shows(page.getByRole("table", { name: "Plan" }), /\/routes\/a.*\/routes\/c/s);
    await click("Make these changes");
    await shows(page.getByRole("table", { name: "Verdict, read back from the cluster" }), "restored");
    await view.expectAccessible();
    expect(await client.getAll("/routes/").keys()).toEqual(routes.filter((key) => key !== "/routes/b").sort());
    await shows(region("Deletions"), /203 keys under \/routes\/\s*1 missing/);

    // More revisions than the list searches unasked, all of which the chart has seen.
    for (let round = 0; round < 23; round++)
      await Promise.all(Array.from({ length: 500 }, () => client.put("/busy", "1")));
    await page.goto(`${ui.url}#/time?lost=old`);
    await shows(region("Deletions"), /No key with that name.*not all of the history/);
    await region("Deletions").getByRole("button", { name: "Earlier…" }).click();
    await click("Read the whole history");
    await region("Deletions").getByRole("link", { name: "key /old" }).click();
    await click("Bring back…");
    await shows(region("Bring back"), "This would put 1 key");
    // Another tab replaces the search that the server has cached, just before the write.
    await page.route("**/api/revert", async (route) => {
      await ui.call("deletions", {});
      await route.continue();
    });
    await click("Make these changes");
    await shows(region("Bring back"), "1 key put");
    expect(await etcd.ctl("get", "/old")).toBe("/old\n1\n");
  });

  test("--from shows a snapshot and a backup without a cluster, and brings back what the cluster has compacted", async () => {
    await using etcd = await startMember();
    const [repository, snapshot] = [path.join(etcd.folder, "backup"), path.join(etcd.folder, "s.db")];
    await etcd.put({ "/a/1": "one", "/a/2": "two", "/b": "three" });
    await etcd.ctl("backup", "run", repository, "--once");
    await etcd.ctl("del", "--prefix", "/a/");
    await etcd.put({ "/b": "four" });
    await etcd.ctl("backup", "run", repository, "--once");
    await etcd.ctl("snapshot", "save", snapshot);
    await etcd.ctl("compaction", "6");
    for (const [source, kind, key] of [
      [snapshot, "Snapshot", "/a/1"],
      [repository, "Backup", "/a/2"],
    ] as const) {
      await etcd.member.stop();
      await using ui = await startUi(etcd.folder, `--from=${source}`, `--endpoints=${etcd.member.endpoint}`, "--write");
      await using view = await openPage(`${ui.url}#/time?key=/b`);
      const header = view.page.getByRole("banner");
      await shows(header, `${kind}${source}ends at revision 6`);
      await shows(header, `May write to the cluster ${etcd.member.endpoint}This is not the live cluster`);
      await shows(view.selection, /four.*- three\+ four/);
      await view.region("Deletions").getByRole("link", { name: "2 keys under /a/" }).click();
      await view.selection.getByRole("link", { name: key }).click();
      await shows(view.row(key), "deleted");
      await etcd.restart();
      await shows(header, "compare with the live cluster");
      await view.click("Bring back…");
      await shows(view.region("Bring back"), new RegExp(`revert --from=${source} --rev=4 .*--keep-existing ${key}`));
      await view.click("Make these changes");
      await shows(view.region("Bring back"), "1 key put");
      await shows(view.row(key), /^\d$/);
    }
    expect(await etcd.ctl("get", "--prefix", "/a/")).toBe("/a/1\none\n/a/2\ntwo\n");
  });

  test("a backup is compared with the live cluster or with its own end, and tells of an earlier chain", async () => {
    await using etcd = await startMember();
    const repository = path.join(etcd.folder, "backup");
    const from = [`--from=${repository}`, `--endpoints=${etcd.member.endpoint}`];
    await etcd.put({ "/routes/1": "one", "/routes/2": "two" });
    await etcd.ctl("backup", "run", repository, "--once");
    await etcd.ctl("del", "/routes/1");
    {
      await using ui = await startUi(etcd.folder, ...from);
      await using view = await openPage(`${ui.url}#/time?rev=3&folder=/routes/`);
      await shows(view.selection, "revision 3 and the end of the backupNothing differs.");
      await view.page.getByRole("link", { name: "Compare with" }).click();
      await shows(view.selection, "revision 3 and the live cluster/routes/1deleted1 key in all.");
      await view.expectAccessible();
    }
    await etcd.member.stop();
    fs.rmSync(path.join(etcd.folder, "data"), { recursive: true });
    await etcd.restart();
    await etcd.ctl("backup", "run", repository, "--once");
    await using ui = await startUi(etcd.folder, ...from);
    await using view = await openPage(ui.url);
    await shows(view.page.getByRole("banner"), /The cluster was wiped.*--chain=1 --rev=3/);
  });

  test("the deletions of all parts of a backup are listed, and the right one comes back among equal revisions", async () => {
    await using etcd = await startMember();
    const repository = path.join(etcd.folder, "backup");
    const backUp = () => etcd.ctl("backup", "run", repository, "--once");
    let unwatched = "";
    for (const folder of ["/old/", "/new/"]) {
      await etcd.member.kill();
      fs.rmSync(path.join(etcd.folder, "data"), { recursive: true });
      await etcd.restart();
      await etcd.put({ [`${folder}1`]: "one", [`${folder}2`]: "two" });
      await backUp();
      await etcd.ctl("del", "--prefix", folder);
      unwatched = new Date().toISOString();
      await backUp();
    }
    await using ui = await startUi(
      etcd.folder,
      `--from=${repository}`,
      `--endpoints=${etcd.member.endpoint}`,
      "--write",
    );
    await using view = await openPage(`${ui.url}#/time`);
    const { region, click } = view;
    await shows(
      region("Deletions"),
      /2 keys under \/new\/.*2 keys under \/old\/.*revision 4 of chain 1.*1 earlier part/,
    );
    await region("Deletions").getByRole("link", { name: "2 keys under /old/" }).click();
    await shows(view.selection, /--chain=1 --rev=3.*\/old\/1missing/);
    await click("Bring back…");
    const { deletions } = JSON.parse(await etcd.ctl("deletions", `--from=${repository}`, "-w", "json"));
    await shows(region("Bring back"), deletions[1].command);
    await click("Make these changes");
    await shows(region("Bring back"), "2 keys put");
    expect(await etcd.ctl("get", "--prefix", "/")).toBe("/old/1\none\n/old/2\ntwo\n");

    const { text } = await ui.call("revisionAt", { text: unwatched, offset: "+00:00" });
    expect(text).toMatch(/the backup was not following the cluster at .*; the nearest restore points are/);
  });
});
