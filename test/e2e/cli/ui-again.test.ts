/** The page of `etcdctl ui` after a conflict, a slow answer or a double click, and what its previews say. */
import path from "node:path";
import { describe, expect, test } from "vitest";
import { hasBrowser, openPage, shows, startMember, startUi } from "../harness/web-page.ts";

describe.skipIf(!hasBrowser)("in a browser", () => {
  test("a key comes back after a conflict, from a preview that is no result, and a double click keeps the card", async () => {
    await using etcd = await startMember();
    for (const value of ["old", "new"]) await etcd.put({ "/limit": value });
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/time?rev=2&key=/limit`);
    const { page, click } = view;
    const card = view.region("Bring back");
    await click("Bring back…");
    await shows(card, "This would put 1 key");
    await etcd.put({ "/limit": "theirs" });
    await click("Make these changes");
    await shows(card, "skipped 1 key");
    await click("Close");

    await click("Bring back…");
    await shows(card, /This would put 1 key.*- theirs\+ old/s);
    await click("Make these changes");
    await shows(card, "1 key put");
    expect(await etcd.ctl("get", "/limit")).toBe("/limit\nold\n");

    await etcd.ctl("del", "/limit");
    await page.goto(`${ui.url}#/time`);
    await view.region("Deletions").getByRole("link", { name: "key /limit" }).click();
    await click("Bring back…");
    await shows(card, /1 would be restored.*This would restore key \/limit/s);
    expect(await card.locator(".verdict .added").count()).toBe(0);
    await click("Make these changes");
    await shows(card, "1 key put");
    await card.getByRole("button", { name: "Close" }).dispatchEvent("click", { detail: 2 });
    await shows(card.locator(".verdict .added"), "1 restored");
  });

  test("a value follows its key after one slow answer, passwords are masked, and a rename shows its spaces", async () => {
    await using etcd = await startMember();
    const secrets = ["requirepass hunter2", "mysqldump --password hunter2 shop", "https://hunter2@example.com/a.git"];
    await etcd.put({ ...Object.fromEntries(secrets.map((value, i) => [`/app/${i}`, value])), "/app/k": "first" });
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/keys?folder=/app/`);
    const { page, selection, click } = view;
    await shows(selection, "first");
    expect(await page.content()).not.toContain("hunter2");

    await view.row("/app/k").click();
    const value = selection.locator("pre.value");
    await shows(value, "first");
    const answerLate = async (route: { continue(): Promise<void> }): Promise<void> => {
      await page.clock.setSystemTime(Date.now() + 60_000);
      await route.continue();
    };
    await page.route("**/api/value", answerLate, { times: 1 });
    await etcd.put({ "/app/k": "second" });
    await shows(value, "second");
    await etcd.put({ "/app/k": "third" });
    // Less than the longest pause between two calls.
    await value.filter({ hasText: "third" }).waitFor({ timeout: 50_000 });

    await click("Rename…");
    await page.getByLabel("New name").fill("/app/l ");
    await click("Preview");
    await shows(view.region("Preview"), "+ /app/l␣");
  });

  test("a changed key comes back from a snapshot that is not compared with the cluster", async () => {
    await using etcd = await startMember();
    const snapshot = path.join(etcd.folder, "s.db");
    await etcd.put({ "/limit": "old" });
    await etcd.ctl("snapshot", "save", snapshot);
    await etcd.put({ "/limit": "new" });
    await using ui = await startUi(etcd.folder, `--from=${snapshot}`, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/keys?key=/limit`);
    await view.click("Bring back…");
    await shows(view.region("Bring back"), /This would put 1 key.*- new\+ old/s);
  });
});
