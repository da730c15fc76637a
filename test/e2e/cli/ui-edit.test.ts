/** Changing keys in the page of `etcdctl ui --write`, while another client takes and releases a lock. */
import { describe, expect, test } from "vitest";
import { until } from "../harness/processes.ts";
import { hasBrowser, openPage, shows, startMember, startUi } from "../harness/web-page.ts";

async function start(values: Record<string, string>, address: string) {
  const etcd = await startMember();
  await etcd.put(values);
  const traffic = await etcd.lockTraffic();
  const ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write", "/app/");
  const view = await openPage(`${ui.url}#/keys?${address}`);
  const changes = view.region("Your changes");
  return {
    ...view,
    etcd,
    preview: view.region("Preview"),
    changes,
    keys: () => etcd.ctl("get", "--prefix", "/app/"),
    grant: async () => (await etcd.ctl("lease", "grant", "3600")).split(" ")[1] as string,
    /** Clicks the button of a preview, and waits for the change. */
    async confirm(button: string, title: string) {
      await view.click(button);
      await shows(changes.getByRole("status"), new RegExp(`^${title}$`));
    },
    async undo(title: string) {
      await changes.getByRole("button", { name: "Undo" }).first().click();
      await shows(changes, `Undone: ${title}`);
    },
    async [Symbol.asyncDispose]() {
      await using _etcd = etcd;
      await using _traffic = traffic;
      await using _ui = ui;
      await using _view = view;
    },
  };
}

describe.skipIf(!hasBrowser)("in a browser", () => {
  test("the page creates, renames and deletes a key, each after a preview, and undoes each", async () => {
    await using view = await start({ "/app/a": "1" }, "");
    const { page, preview, click, confirm, undo, keys, etcd } = view;
    await shows(page.getByRole("banner"), "May write to this cluster, under /app/");
    await click("New key…");
    await view.editor.fill("two");
    await page.getByRole("textbox", { name: "Key", exact: true }).fill("/app/b");
    for (const ttl of ["5m", "30e"]) {
      await page.getByLabel("TTL in seconds").clear();
      await page.getByLabel("TTL in seconds").pressSequentially(ttl);
      await click("Create…");
      await shows(preview, "TTL must be a whole number of seconds");
    }
    await page.getByLabel("TTL in seconds").fill("3600");
    for (const [name, text] of [
      ["/b", "is outside /app/"],
      ["/app/a", "exists already"],
      ["/app/b", "+ two"],
    ] as const) {
      await page.getByRole("textbox", { name: "Key", exact: true }).fill(name);
      await click("Create…");
      await shows(preview, text);
    }
    await view.expectAccessible();
    expect(await keys()).toBe("/app/a\n1\n");
    await confirm("Create", "Created /app/b");
    await shows(view.selection, /time left: (59|60) min/);

    await click("Rename…");
    await page.getByLabel("New name").fill("/app/c");
    await click("Preview");
    await shows(preview, "- /app/b+ /app/c (keeps the lease");
    await confirm("Rename this key", "Renamed /app/b to /app/c");
    expect(await keys()).toBe("/app/a\n1\n/app/c\ntwo\n");
    await shows(view.selection, /\/app\/c.*time left/);
    await undo("Renamed");
    await shows(view.selection, /\/app\/b.*time left/);
    await page.getByText("Earlier changes").click();
    await undo("Created");
    expect(await keys()).toBe("/app/a\n1\n");

    await view.row("/app/a").click();
    await click("Delete…");
    await shows(preview, "- /app/a (1 B)");
    await etcd.put({ "/app/a": "newer" });
    await click("Delete this key");
    await shows(preview, /Nothing was changed.*\(5 B\)/);
    await confirm("Delete this key", "Deleted /app/a");
    await etcd.put({ "/app/a": "theirs" });
    await click("Undo");
    await shows(view.changes, "Nothing was undone: /app/a has changed since");
    await etcd.ctl("del", "/app/a");
    await undo("Deleted /app/a");
    expect(await keys()).toBe("/app/a\nnewer\n");
  });

  test("deleting a folder spares what the preview has not shown, and can be undone after a compaction", async () => {
    const items = Array.from({ length: 150 }, (_, i) => [`/app/old/${100 + i}`, `${i}`]);
    await using view = await start({ ...Object.fromEntries(items), "/app/older": "kept" }, "folder=/app/old/");
    const { click, keys, etcd, changes } = view;
    await click("Next page");
    await shows(view.page.getByRole("row"), /^249149/);
    const before = await keys();
    const lease = await view.grant();
    await etcd.ctl("put", "/app/old/leader", "me", `--lease=${lease}`);
    await click("Delete folder…");
    await shows(view.preview, "151 keys:- /app/old/100");
    await etcd.put({ "/app/old/100": "theirs", "/app/old/late": "theirs" });
    await click("Delete these keys");
    await shows(view.preview, "Left 2 keys that others have written since the preview: /app/old/100, /app/old/late");
    await shows(changes, "Deleted 150 keys under /app/old/");
    expect(await keys()).toBe("/app/old/100\ntheirs\n/app/old/late\ntheirs\n/app/older\nkept\n");

    await etcd.ctl("lease", "revoke", lease);
    await etcd.put({ "/app/old/100": "0" });
    const { header } = JSON.parse(await etcd.ctl("del", "/app/old/late", "-w", "json"));
    await etcd.ctl("compaction", `${header.revision}`);
    await click("Undo");
    await shows(changes, "skipped 1 key whose lease has ended");
    expect(await keys()).toBe(before);
    await click("Restore without a lease");
    await shows(changes, "Undone");
    expect(await etcd.ctl("get", "/app/old/leader")).toContain("me");
  });

  test("the editor shows syntax errors and a difference, and saves no byte that was not changed", async () => {
    const values = {
      "/app/json": '{"id":9007199254740993,"n":1.10,"s":"\\u00e9"}',
      "/app/crlf": "a: 1\r\nb: 2\r\n",
      "/app/mixed": "\ufeffa\tb \r\nc\u00a0\rd\u2028\n\n",
    };
    await using view = await start(values, "key=/app/json");
    const { page, selection, editor, preview, click, confirm, etcd } = view;
    const stored = async (key: string) => (await etcd.ctl("get", key)).slice(key.length + 1, -1);
    const edit = async (key: string, presses: readonly string[]) => {
      await view.row(key).click();
      await shows(selection.getByRole("heading"), key);
      await click("Edit");
      await until("the editor has the focus", () => editor.evaluate((each) => each.matches(":focus")));
      for (const press of presses) await page.keyboard.press(press);
    };
    await edit("/app/json", ["ArrowDown", "End", "Backspace"]);
    await shows(page.getByRole("alert"), "This is not valid JSON. Line 3");
    await view.expectAccessible();
    await page.keyboard.type("1,");
    await page.keyboard.press("Control+s");
    await shows(preview, "- id: 9007199254740993+ id: 90071992547409931");
    await confirm("Save", "Saved /app/json");
    expect(await stored("/app/json")).toBe(values["/app/json"].replace("993", "9931"));
    await view.undo("Saved /app/json");
    expect(await stored("/app/json")).toBe(values["/app/json"]);

    await edit("/app/crlf", ["End", "Enter", "a", ":", " ", "/"]);
    await shows(page.getByRole("alert"), "This is not valid YAML. Line 2");
    await click("Save…");
    await confirm("Save anyway", "Saved /app/crlf");
    expect(await stored("/app/crlf")).toBe("a: 1\r\na: /\r\nb: 2\r\n");

    await edit("/app/mixed", ["ArrowDown", "ArrowRight", "x"]);
    await click("Save…");
    await confirm("Save", "Saved /app/mixed");
    expect(await stored("/app/mixed")).toBe(values["/app/mixed"].replace("c", "cx"));
  });

  test("a save keeps the lease and the text, and asks before it overwrites or drops an ended lease", async () => {
    await using view = await start({ "/app/other": "" }, "key=/app/k");
    const { preview, click, confirm, etcd, keys } = view;
    const lease = await view.grant();
    await etcd.ctl("put", "/app/k", "first", `--lease=${lease}`);
    await click("Edit");
    await view.editor.fill("mine");
    await view.row("/app/other").click();
    await shows(view.selection.getByRole("heading"), "/app/other");
    await etcd.ctl("put", "/app/k", "theirs", "--ignore-lease");
    await view.row("/app/k").click();
    await click("Save…");
    await shows(preview, /Another client has changed this key.*- theirs\+ mine/);
    await confirm("Overwrite", "Saved /app/k");
    expect(await etcd.ctl("lease", "timetolive", lease, "--keys")).toContain("keys([/app/k])");

    await shows(view.selection.locator(".value"), "mine");
    await click("Edit");
    await view.editor.fill("leader");
    await etcd.ctl("lease", "revoke", lease);
    await click("Save…");
    await shows(preview, "has ended. Without a lease, the key will never expire.");
    expect(await keys()).toBe("/app/other\n\n");
    await click("Create it without a lease");
    await shows(view.selection.locator(".value"), "leader");
  });
});
