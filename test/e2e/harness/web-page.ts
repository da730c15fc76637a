/** Drives the page of `etcdctl ui` in Debian's Chromium, beside the real etcd if there is one. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "@etcd-ts/client";
import axe from "axe-core";
import { type Browser, chromium, type Locator } from "playwright-core";
import { afterAll, expect } from "vitest";
import { ctl } from "./cluster.ts";
import {
  cleanEnvironment,
  freePort,
  httpRequest,
  Member,
  ourBin,
  realBin,
  temporaryFolder,
  until,
  WAIT_LIMIT_MS,
} from "./processes.ts";

const CHROMIUM = "/usr/bin/chromium";
export const hasBrowser = fs.existsSync(CHROMIUM);

export async function startMember() {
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
    /** Takes and releases a lock again and again, until the result is disposed of. */
    async lockTraffic() {
      const client = await connect({ endpoints: started.member.endpoint });
      let [rounds, isStopped] = [0, false];
      const running = (async () => {
        // The pause sets the rate of the traffic; nothing waits for it.
        for (; !isStopped; rounds++) await client.lock("/locks/job").do(() => delay(100));
      })();
      await until("the lock has been released a few times", () => rounds > 3);
      return {
        async [Symbol.asyncDispose]() {
          isStopped = true;
          await running;
          await client[Symbol.asyncDispose]();
        },
      };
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
export async function startUi(folder: string, ...args: string[]) {
  const env = cleanEnvironment({ XDG_CONFIG_HOME: folder, XDG_STATE_HOME: folder });
  const child = spawn(path.join(ourBin, "etcdctl"), ["ui", ...args], { env });
  const closed = once(child, "close");
  const printed = { out: "", err: "" };
  child.stdout.on("data", (piece) => (printed.out += piece));
  child.stderr.on("data", (piece) => (printed.err += piece));
  await until("ui prints its address", () => printed.out.includes("\n") || child.exitCode !== null);
  const url = printed.out.trim();
  expect(url, printed.err).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/[\w-]{32}\/(?:#.*)?$/);
  const stop = async () => {
    child.kill("SIGTERM");
    return (await closed)[0];
  };
  const call = (name: string, request: object, headers = {}) =>
    httpRequest(`${url}api/${name}`, { method: "POST", headers }, JSON.stringify(request));
  return { url, call, stop, printed, [Symbol.asyncDispose]: async () => void (await stop()) };
}

let browser: Promise<Browser> | undefined;
afterAll(async () => (await browser)?.close());

/** Disposing of it fails if a script has thrown, or the page has asked another host for anything. */
export async function openPage(url: string) {
  browser ??= chromium.launch({
    executablePath: CHROMIUM,
    timeout: WAIT_LIMIT_MS,
    args: [
      "--disable-background-networking",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
  const page = await (await browser).newPage({ permissions: ["clipboard-read", "clipboard-write"] });
  page.setDefaultTimeout(WAIT_LIMIT_MS);
  const faults: string[] = [];
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (message) => /Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));
  page.on(
    "request",
    (request) => /^(?:data:|blob:|http:\/\/127\.0\.0\.1:)/.test(request.url()) || faults.push(request.url()),
  );
  await page.goto(url);
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  return {
    page,
    region,
    selection: region("Selection"),
    row: (key: string) => region("Keys").getByTitle(key, { exact: true }),
    click: (name: string) => page.getByRole("button", { name, exact: true }).click(),
    editor: page.getByRole("textbox", { name: "Value", exact: true }),
    /** Fails if axe-core finds a fault of accessibility, in light or in dark. */
    async expectAccessible() {
      await page.evaluate(axe.source);
      for (const colorScheme of ["dark", "light"] as const) {
        await page.emulateMedia({ colorScheme });
        const { violations } = await page.evaluate<axe.AxeResults>(
          "axe.run({ preload: false, resultTypes: ['violations'] })",
        );
        expect(
          violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`)),
        ).toEqual([]);
      }
    },
    async [Symbol.asyncDispose]() {
      await page.close();
      expect(faults).toEqual([]);
    },
  };
}

export const shows = (where: Locator, hasText: string | RegExp) => where.filter({ hasText }).first().waitFor();
