/** Drives the page of `etcdctl ui` in Debian's Chromium, beside the real etcd if there is one. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { type Browser, chromium, type Locator } from "playwright-core";
import { afterAll, describe, expect, test } from "vitest";
import { ctl } from "../harness/cluster.ts";
import {
  cleanEnvironment,
  freePort,
  httpRequest,
  Member,
  must,
  ourBin,
  realBin,
  run,
  temporaryFolder,
  until,
  WAIT_LIMIT_MS,
} from "../harness/processes.ts";

const CHROMIUM = "/usr/bin/chromium";
const HTML = `<img src=x onerror=document.title='run'><script>document.title='run'</script>`;

async function startMember() {
  const folder = temporaryFolder("ui");
  const options = {
    dataDir: path.join(folder.path, "data"),
    bin: realBin ?? ourBin,
    clientPort: await freePort(),
    peerPort: await freePort(),
    flags: ["--bcrypt-cost=4"],
  };
  const started = {
    member: await Member.start(options),
    folder: folder.path,
    ctl: (...args: string[]) => ctl(started.member, ...args),
    async put(values: Record<string, string | Uint8Array>) {
      await using client = await connect({ endpoints: started.member.endpoint });
      for (const [key, value] of Object.entries(values)) await client.put(key, value);
    },
    async restart() {
      started.member = await Member.start(options);
    },
    async [Symbol.asyncDispose]() {
      await started.member.kill();
      folder[Symbol.dispose]();
    },
  };
  return started;
}

/** @param folder receives the journal of revert and the contexts */
async function startUi(folder: string, ...args: string[]) {
  const env = cleanEnvironment({ XDG_CONFIG_HOME: folder, XDG_STATE_HOME: folder });
  const child = spawn(path.join(ourBin, "etcdctl"), ["ui", ...args], { env });
  const closed = once(child, "close");
  const printed = { out: "", err: "" };
  child.stdout.on("data", (piece) => (printed.out += piece));
  child.stderr.on("data", (piece) => (printed.err += piece));
  await until("ui prints its address", () => printed.out.includes("\n") || child.exitCode !== null);
  const url = printed.out.trim();
  expect(url, printed.err).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/[\w-]{32}\/$/);
  const stop = async () => {
    child.kill("SIGTERM");
    return (await closed)[0];
  };
  const call = (name: string, request: object, headers = {}) =>
    httpRequest(`${url}api/${name}`, { method: "POST", headers }, JSON.stringify(request));
  return { url, call, stop, [Symbol.asyncDispose]: async () => void (await stop()) };
}

let browser: Promise<Browser> | undefined;
afterAll(async () => (await browser)?.close());

/** Disposing of it fails if a script has thrown, or the page has asked another host for anything. */
async function openPage(url: string) {
  browser ??= chromium.launch({
    executablePath: CHROMIUM,
    timeout: WAIT_LIMIT_MS,
    args: [
      "--disable-background-networking",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
  const page = await (await browser).newPage();
  page.setDefaultTimeout(WAIT_LIMIT_MS);
  const faults: string[] = [];
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (message) => /Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));
  page.on(
    "request",
    (request) => /^(?:data:|http:\/\/127\.0\.0\.1:)/.test(request.url()) || faults.push(request.url()),
  );
  await page.goto(url);
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  return {
    page,
    region,
    selection: region("Selection"),
    row: (key: string) => region("Keys").getByTitle(key, { exact: true }),
    click: (name: string) => page.getByRole("button", { name }).click(),
    async [Symbol.asyncDispose]() {
      await page.close();
      expect(faults).toEqual([]);
    },
  };
}

const shows = (where: Locator, hasText: string | RegExp) => where.filter({ hasText }).first().waitFor();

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
  expect(await etcd.ctl("get", "/a")).toBe("/a\nsecret\n");
  expect(await ui.stop()).toBe(0);
});

test("ui --write obeys the guard of a context", async () => {
  await using etcd = await startMember();
  const options = { env: { XDG_CONFIG_HOME: etcd.folder } };
  const contexts = { viewer: ["read-only", /is read-only/], prod: ["protected", /add --confirm=prod/] } as const;
  for (const [name, [access, refusal]] of Object.entries(contexts)) {
    await must("etcdctl", ["context", "add", name, `--endpoints=${etcd.member.endpoint}`, `--${access}`], options);
    const { code, stderr } = await run("etcdctl", ["ui", "--write", `--context=${name}`], options);
    expect([code, stderr]).toEqual([1, expect.stringMatching(refusal)]);
    await using _reading = await startUi(etcd.folder, `--context=${name}`);
  }
  await using _writing = await startUi(etcd.folder, "--write", "--context=prod", "--confirm=prod");
});

describe.skipIf(!fs.existsSync(CHROMIUM))("in a browser", () => {
  test("the page finds a key, shows its change, finds the deletion of its folder and brings that back", async () => {
    await using etcd = await startMember();
    const items = Array.from({ length: 250 }, (_, i) => [`/shop/items/${1000 + i}`, `${i}`]);
    await etcd.put({ ...Object.fromEntries(items), "/shop/config": '{"id":9007199254740993}', plain: "1" });
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(ui.url);
    const { page, selection, region, row, click } = view;

    await row("plain").waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type("conf\n");
    await page.getByText("1 key in all.").waitFor();
    await page.getByRole("treeitem", { name: "/shop/config" }).click();
    await shows(selection.locator(".value"), '"id": 9007199254740993');
    await etcd.put({ "/shop/config": '{"id":2}' });
    await shows(selection.locator(".value"), '"id": 2');
    await selection.getByRole("link", { name: "YAML" }).click();
    await page.reload();
    await shows(selection.locator(".value"), "id: 2");

    await page.getByRole("searchbox").fill("");
    await row("/shop/config").press("ArrowDown");
    await page.keyboard.press("ArrowRight");
    await click("Show more");
    await row("/shop/items/1249").click();
    await page.reload();
    await row("/shop/items/1249").waitFor();
    expect(await row("/shop/items/1248").count()).toBe(0);
    const before = await etcd.ctl("get", "--prefix", "/shop/");
    await etcd.ctl("del", "--prefix", "/shop/");
    await row("/shop/").waitFor({ state: "detached" });
    await etcd.put({ "/shop/later": "kept" });

    await page.getByRole("link", { name: "Time" }).first().click();
    await region("Largest deletions").getByRole("link", { name: "251 keys deleted" }).click();
    await shows(row("/shop/config"), "deleted");
    await shows(row("/shop/later"), "added");
    await shows(selection.getByRole("treeitem"), /^\/shop\/items\/1000deleted$/);
    await click("Bring back");
    const command = `etcdctl --endpoints=${etcd.member.endpoint} revert --rev=254 --keep-existing --prefix /shop/`;
    await shows(region("Bring back"), command);
    await shows(region("Bring back"), "This would put 251 keys and delete 0 keys.");
    expect(await etcd.ctl("get", "--prefix", "/shop/")).toBe("/shop/later\nkept\n");
    await click("Make these changes");
    await shows(region("Bring back"), "251 keys put");
    expect(await etcd.ctl("get", "--prefix", "/shop/")).toBe(`${before}/shop/later\nkept\n`);

    await page.goto(`${ui.url}#/cluster`);
    await shows(page.getByRole("row"), /default.*leader.* of 2.1 GB/);
    await shows(region("Findings"), /problem/);
    await shows(region("Space"), "items/");
  });

  test("the page saves a value with its lease, and keeps the text after a conflict or a look at another key", async () => {
    await using etcd = await startMember();
    const lease = (await etcd.ctl("lease", "grant", "3600")).split(" ")[1] as string;
    await etcd.ctl("put", "k", "first", `--lease=${lease}`);
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(`${ui.url}#/keys?key=k`);
    await view.click("Edit");
    await view.page.getByLabel("Value", { exact: true }).fill("mine");
    await etcd.put({ json: "{}", lines: "a\r\n" });
    await view.row("lines").click();
    await shows(view.selection, /use etcdctl edit.*a␍/);
    await view.row("json").click();
    await view.click("Edit");
    await view.page.getByLabel("Value", { exact: true }).fill("{");
    await shows(view.selection, "The value was JSON, but this text is not.");
    await view.click("Cancel");
    await view.row("k").click();
    await etcd.ctl("put", "k", "theirs", "--ignore-lease");
    await shows(view.selection.locator(".value"), "theirs");
    await view.click("Save");
    await shows(view.page.getByRole("alert"), "Nothing was saved");
    await view.click("Overwrite");
    await shows(view.selection.locator(".value"), "mine");
    expect(await etcd.ctl("lease", "timetolive", lease, "--keys")).toContain("keys([k])");

    await view.page.getByLabel("Value", { exact: true }).waitFor({ state: "detached" });
    await view.click("Edit");
    await etcd.ctl("del", "k");
    await view.click("Save");
    await shows(view.page.getByRole("alert"), "another client has deleted this key");
    await view.click("Create it again");
    await until("the key is back", async () => (await etcd.ctl("get", "k")) === "k\nmine\n");
  });

  test("keys and values that look like HTML stay text, and a page of another origin can change nothing", async () => {
    await using etcd = await startMember();
    const [folder, key] = [HTML.slice(0, HTML.indexOf("/") + 1), `${HTML}#?&%`];
    await etcd.put({ [key]: HTML, bin: Uint8Array.of(0xff, 0, 0x41) });
    await using ui = await startUi(etcd.folder, `--endpoints=${etcd.member.endpoint}`, "--write");
    await using view = await openPage(ui.url);
    const { page, selection, row } = view;
    await row("bin").click();
    await shows(selection.locator(".value"), "ff 00 41");
    await row(folder).click();
    await row(key).click();
    await shows(selection.locator(".value"), HTML);
    expect(await page.locator("body img, body script").count()).toBe(0);
    await page.getByRole("link", { name: "Time" }).first().click();
    await shows(view.region("Latest changes"), key);
    expect(await page.locator("body img, body script").count()).toBe(0);
    await page.getByRole("link", { name: "Cluster" }).click();
    await shows(view.region("Space"), folder);
    expect(await page.locator("body img, body script").count()).toBe(0);

    const other = http.createServer((_request, response) => response.end("other")).listen(0, "127.0.0.1");
    await once(other, "listening");
    await page.goto(`http://127.0.0.1:${(other.address() as { port: number }).port}/`);
    other.close().closeAllConnections();
    const body = JSON.stringify({ key: "bin", text: "foreign", modRevision: 3 });
    const request = JSON.stringify({ method: "POST", mode: "no-cors", body });
    await page.evaluate(`fetch("${ui.url}api/put", ${request}).then(() => {}, () => {})`);
    expect(await etcd.ctl("get", "bin")).not.toContain("foreign");
    expect((await ui.call("put", JSON.parse(body))).text).toBe("true");
  });

  test("a user of two prefixes browses them, and each failure has its sentence", async () => {
    await using etcd = await startMember();
    await etcd.put({ "/app/a": "1", "/other/b": "2", "/web/c": "3" });
    const setUp = [
      ...[
        "role add app",
        "role grant-permission app read /app/ --prefix",
        "role grant-permission app read /web/ --prefix",
      ],
      ...["user add app:pw", "user grant-role app app", "user add root:pw", "user grant-role root root", "auth enable"],
    ];
    for (const line of setUp) await etcd.ctl(...line.split(" "));
    const asRoot = (line: string) => etcd.ctl("--user=root:pw", "--dial-timeout=60s", ...line.split(" "));
    const endpoints = `--endpoints=${etcd.member.endpoint}`;
    expect((await run("etcdctl", ["ui", endpoints])).stderr).toContain("requires a login");
    await using ui = await startUi(etcd.folder, endpoints, "--user=app:pw", "--dial-timeout=60s");
    await using view = await openPage(`${ui.url}#/keys?key=/app/a`);
    const { page, selection, row } = view;
    const alert = page.getByRole("alert");
    await row("/web/").waitFor();
    expect(await row("/other/").count()).toBe(0);
    await asRoot("put /app/a changed");
    await shows(selection.locator(".value"), "changed");
    await page.goto(`${ui.url}#/keys?key=/other/b`);
    await shows(alert, "Permission denied: this user may read only the keys under /app/ and the keys under /web/.");

    await page.goto(`${ui.url}#/time`);
    await shows(view.region("Latest changes"), /at 5.*\/app\/a.*at 4.*\/web\/c.*at 2/);
    await asRoot("compaction 5");
    await page.goto(`${ui.url}#/time?rev=3`);
    await shows(alert, "Revision 3 has been compacted");

    await page.goto(`${ui.url}#/keys?key=/app/a`);
    await shows(selection.locator(".value"), "changed");
    await etcd.member.kill();
    await shows(alert, `The cluster does not answer: cannot reach ${etcd.member.endpoint}`);
    await etcd.restart();
    await asRoot("put /app/a again");
    await shows(selection.locator(".value"), "again");
    await alert.first().waitFor({ state: "detached" });
    await ui.stop();
    await shows(alert, "The page cannot reach etcdctl ui");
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
    await etcd.member.stop();
    for (const source of [snapshot, repository]) {
      const endpoints = `--endpoints=${etcd.member.endpoint}`;
      await using ui = await startUi(etcd.folder, `--from=${source}`, endpoints, "--write");
      await using view = await openPage(`${ui.url}#/time?key=/b`);
      await shows(view.selection, /four.*- three\+ four/);
      await view.region("Largest deletions").getByRole("link", { name: "2 keys deleted" }).click();
      await view.row("/a/2").click();
      await shows(view.selection.locator(".value"), "two");
      if (source === snapshot) continue;
      await etcd.restart();
      await view.click("Bring back");
      await shows(view.region("Bring back"), `revert --from=${repository} --rev=4 --chain=1 --keep-existing /a/2`);
      await view.click("Make these changes");
      await shows(view.region("Bring back"), "1 key put");
      expect(await etcd.ctl("get", "--prefix", "/a/")).toBe("/a/2\ntwo\n");
    }
  });
});
