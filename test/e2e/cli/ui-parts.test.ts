/** The page of `etcdctl ui` with a part of things: of a deletion, of the keys, of the history, or of a value. */
import { describe, expect, test } from "vitest";
import { hasBrowser, openPage, shows, startMember, startUi } from "../harness/web-page.ts";

describe.skipIf(!hasBrowser)("in a browser", () => {
  test("the page brings back exactly the ticked keys, and counts the rest, also after an undo", async () => {
    await using etcd = await startMember();
    await etcd.put({ "/t/a": "1", "/t/dir/": "1", "/t/dir/x": "1", "/t/dir/y": "1", "/u/b": "1" });
    await etcd.ctl("compact", "6");
    await etcd.put({ "/later": "1" });
    await etcd.ctl("del", "--prefix", "/t/");
    await etcd.ctl("del", "/u/b");
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/time`);
    const { page, region, selection, click } = view;
    const entry = region("Deletions").getByRole("link", { name: "4 keys under /t/" });
    await entry.click();
    await page.getByLabel("Select /t/dir/", { exact: true }).uncheck();
    expect(await selection.textContent()).not.toContain("may have begun");
    await click("Bring back…");
    await shows(region("Bring back"), "--only=/t/a,/t/dir/x,/t/dir/y");
    await click("Make these changes");
    await shows(region("Bring back"), "3 keys put");
    expect((await etcd.ctl("get", "--prefix", "/t/", "--keys-only")).split(/\n+/)).toEqual([
      "/t/a",
      "/t/dir/x",
      "/t/dir/y",
      "",
    ]);
    const other = await ui.call("preview", { deletion: "9" });
    expect(other.text).toContain("Still missing next to this deletion: key /t/dir/.");

    await click("Undo");
    await region("Bring back").waitFor({ state: "detached" });
    await shows(entry, "4 missing");
    await shows(selection, "4 missing");

    // A ticked key that is named like a folder, above one that is not ticked.
    await etcd.put({ "/v/": "1", "/v/dir/": "1", "/v/dir/x": "1" });
    const { header } = JSON.parse(await etcd.ctl("del", "--prefix", "/v/", "-w", "json"));
    const request = { deletion: String(header.revision), except: ["/v/dir/"], previewRevision: header.revision };
    expect((await ui.call("revert", request)).text).toContain("2 keys put");
    expect(await etcd.ctl("get", "--prefix", "/v/")).toBe("/v/\n1\n/v/dir/x\n1\n");
  });

  test("the page opens at --rev, stays inside its prefix, and masks a password in an earlier value", async () => {
    await using etcd = await startMember();
    await etcd.put({ "/app/db": "first", "/other": "outside-value" });
    await etcd.put({ "/app/db": "postgres://admin:made-up@db/app", "/app/json": '{"password":"made-up"}' });
    await etcd.put({ "/app/db": "last" });
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--rev=2", "/app/");
    await using view = await openPage(ui.url);
    const { page, region, selection } = view;
    await view.row("/app/db").click();
    await shows(selection.locator("pre.value"), "first");
    await shows(region("History"), "(masked)");
    expect(await page.content()).not.toContain("made-up");
    await view.click("Reveal");
    await shows(region("History"), "admin:made-up@db");

    const [address] = ui.url.split("#");
    await page.goto(`${address}#/keys?folder=/app/`);
    await shows(selection, /last.*json/s);
    expect(await page.content()).not.toContain("made-up");
    await page.goto(`${address}#/keys?key=/other`);
    await shows(selection, "This key is outside /app/");
    expect(await page.content()).not.toContain("outside-value");
  });
});
