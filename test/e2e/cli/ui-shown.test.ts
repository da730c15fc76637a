/** The page of `etcdctl ui` writes only what it shows as selected, and shows a masked value only after Reveal. */
import { describe, expect, test } from "vitest";
import { until } from "../harness/processes.ts";
import { hasBrowser, openPage, shows, startMember, startUi } from "../harness/web-page.ts";

async function start(values: Record<string, string>) {
  const etcd = await startMember();
  await etcd.put(values);
  const ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
  return {
    etcd,
    open: (address: string) => openPage(`${ui.url}#/${address}`),
    keys: async () => (await etcd.ctl("get", "--prefix", "", "--keys-only")).split("\n").filter(Boolean),
    async [Symbol.asyncDispose]() {
      await using _etcd = etcd;
      await using _ui = ui;
    },
  };
}

describe.skipIf(!hasBrowser)("in a browser", () => {
  test("a search brings back only the ticked keys of its list, and the bar undoes that", async () => {
    const names = ["/c/a/1", "/c/b/", "/c/b/1", "/c/b/2", "/c/z/1"];
    await using site = await start(Object.fromEntries(names.map((name) => [name, "v"])));
    await site.etcd.ctl("del", "--prefix", "/c/");
    await using view = await site.open("time?lost=/b/");
    await view.region("Deletions").getByRole("link", { name: "5 keys under /c/" }).click();
    await view.page.getByRole("checkbox", { name: "Select /c/b/2" }).uncheck();
    await view.click("Bring back…");
    await view.click("Make these changes");
    await shows(view.region("Your changes"), "Brought back 2 keys");
    expect(await site.keys()).toEqual(["/c/b/", "/c/b/1"]);
    await shows(view.region("Bring back"), "Restoring 2 keys,");
    expect(await view.region("Bring back").textContent()).not.toContain("--only selects");

    await site.etcd.put({ "/c/b/1": "of another client" });
    await view.click("Undo");
    await shows(view.region("Your changes"), /Undone: Brought back.*Left 1 key/s);
    expect(await site.keys()).toEqual(["/c/b/1"]);

    // The undo is a deletion of its own, next to the one that comes back again.
    await site.etcd.put({ "/c/b/2": "new" });
    await shows(view.region("Deletions"), "key /c/b/");
    await view.page.getByRole("checkbox", { name: "Select /c/b/2" }).check();
    await view.click("Bring back…");
    await shows(view.page.getByRole("paragraph"), /^Afterwards, 1 key is not back$/);
    await view.click("Make these changes");
    await shows(view.page.getByRole("alert"), /^1 key is not back$/);
    expect(await view.region("Bring back").textContent()).not.toContain("Still missing");

    // Both folders become one entry, but the preview has shown only the first.
    await site.etcd.put({ "/t1/a": "v", "/t2/a": "v" });
    await site.etcd.ctl("del", "--prefix", "/t1/");
    await view.page.getByLabel("Find a deleted key").fill("");
    await view.region("Deletions").getByRole("link", { name: "key /t1/a" }).click();
    await view.click("Bring back…");
    await shows(view.region("Bring back"), "This would put 1 key");
    await site.etcd.ctl("del", "--prefix", "/t2/");
    await shows(view.region("Deletions"), /2 keys under \/\s*2 missing/);
    await view.click("Make these changes");
    await shows(view.region("Bring back"), "1 key put");
    expect(await view.region("Bring back").textContent()).not.toContain("not back");
    expect(await site.keys()).toEqual(["/c/b/", "/c/b/1", "/c/b/2", "/t1/a"]);
  });

  test("a masked value stays off the screen in its folder, its draft and the preview of a save", async () => {
    await using site = await start({
      "secrets/pay": "first-secret",
      other: "plain",
      yaml: "PASSWORD: &pw first-secret",
    });
    await using view = await site.open("keys?folder=secrets/");
    const { page, selection, click } = view;
    const expectHidden = async () => expect(await page.getByText(/first-secret|PRIVATE KEY/).count()).toBe(0);
    await shows(selection, "pay");
    await expectHidden();

    await selection.getByRole("link", { name: "pay" }).click();
    await click("Reveal");
    await click("Edit");
    await shows(view.editor, "first-secret");
    await click("Hide");
    await shows(selection, "Your unsaved text is masked");
    await expectHidden();

    await view.row("yaml").click();
    await shows(selection, "masked until you reveal it");
    await expectHidden();

    await view.row("other").click();
    await click("Edit");
    await view.editor.fill("mine");
    await site.etcd.put({ other: "-----BEGIN PRIVATE KEY-----" });
    await click("Save…");
    await shows(view.region("Preview"), "(masked)");
    await expectHidden();

    await view.row("secrets/pay").click();
    await shows(selection, "Your unsaved text is masked");
    await expectHidden();
    await click("Reveal");
    await shows(view.editor, "first-secret");
  });

  test("the notice follows a cluster that was down, ignores a rename and a key that was put again, and counts a key whose lease has ended", async () => {
    await using site = await start({ "/old": "renamed", "/f/plain": "1", "/app/k": "1" });
    const { etcd } = site;
    const lease = (await etcd.ctl("lease", "grant", "3600")).split(" ")[1] as string;
    await etcd.ctl("put", "/f/leased", "2", `--lease=${lease}`);
    await etcd.member.stop();
    await using view = await site.open("keys?key=/old");
    const { page, click } = view;
    await shows(page.getByRole("banner"), /does not answer|unreachable/);
    await etcd.restart();

    await click("Rename…");
    await page.getByLabel("New name").fill("/new\\temp");
    await click("Preview");
    await shows(view.region("Preview"), "\\t is a tab");
    await click("Rename this key");
    await shows(view.region("Your changes"), "Renamed");
    await etcd.ctl("del", "/app/k");
    await etcd.put({ "/app/k": "2" });
    await etcd.ctl("del", "--prefix", "/f/");
    await etcd.ctl("lease", "revoke", lease);
    await shows(page.locator(".loss"), /^Deleted and not back: 2 keys under \/f\/ \(2 missing\)\. /);
  });

  test("the findings are renewed when a member goes and comes", async () => {
    await using site = await start({});
    await using view = await site.open("cluster");
    const hasOutage = async () => /connection|quorum/.test(`${await view.region("Findings").textContent()}`);
    expect(await hasOutage()).toBe(false);
    await site.etcd.member.stop();
    await until("the findings name the outage", hasOutage);
    await site.etcd.restart();
    await until("the outage is gone from the findings", async () => !(await hasOutage()));
  });
});
