import { Worker } from "node:worker_threads";
import { afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import { FAILPOINTS, type FailpointSettings, failpoint, parseTerms, shareFailpoints } from "./failpoint.ts";
import { answerTo } from "./failpoint-control.ts";

let settings: FailpointSettings;
const ask = (method: string, path: string, body = "") => answerTo(settings, { method, path, body });
const outcome = (): string => {
  try {
    failpoint("walBeforeSync");
    return "";
  } catch (error) {
    return (error as Error).message;
  }
};

beforeAll(() => {
  settings = shareFailpoints();
});
afterEach(() => {
  for (const name of FAILPOINTS) settings.set(name, undefined);
});

describe("failpoint()", () => {
  it("does nothing until it is set", () => {
    expect(outcome()).toBe("");
  });

  it("executes the first term that applies, as often as its count says", () => {
    ask("PUT", "walBeforeSync", '2*return("one")->1*off->0.0%return("never")->return("three")');
    expect([outcome(), outcome(), outcome(), outcome(), outcome()]).toEqual(["one", "one", "", "three", "three"]);
    expect(ask("GET", "walBeforeSync/count")).toEqual({ status: 200, text: "5" });
  });

  it("keeps its count when another failpoint is set, and resets the count when it is set again", () => {
    ask("PUT", "walBeforeSync", '1*return("once")');
    expect(outcome()).toBe("once");
    ask("PUT", "walAfterSync", "off");
    expect(outcome()).toBe("");
    ask("PUT", "walBeforeSync", '1*return("once")');
    expect([outcome(), ask("GET", "walBeforeSync/count").text]).toEqual(["once", "1"]);
  });

  it("sleeps for the given time", () => {
    const wait = vi.spyOn(Atomics, "wait").mockReturnValue("timed-out");
    ask("PUT", "failpoints", 'walBeforeSync=sleep("1m0.5s")');
    outcome();
    ask("PUT", "failpoints", "walBeforeSync=sleep(20)");
    outcome();
    expect(wait.mock.calls.map((call) => call[3])).toEqual([60_500, 20]);
    wait.mockRestore();
  });

  it("threads that are already running see new settings", async () => {
    // Reads the shared memory like a thread of the server.
    const source = `const { getEnvironmentData, parentPort } = require("node:worker_threads");
      const numbers = new Int32Array(getEnvironmentData("etcd-ts failpoints"), 0, 64);
      parentPort.postMessage("ready");
      parentPort.once("message", () => parentPort.postMessage(Atomics.load(numbers, 0)));`;
    const worker = new Worker(source, { eval: true });
    const next = () => new Promise((resolve) => worker.once("message", resolve));
    expect(await next()).toBe("ready");
    ask("PUT", "walBeforeSync", "off");
    worker.postMessage("");
    expect(await next()).toBeGreaterThan(0);
    await worker.terminate();
  });
});

describe("parseTerms()", () => {
  it.each([
    "panic",
    "return()",
    "return(true)",
    'sleep("100ms")',
    "50.0%panic",
    "3*off->print",
    '2*50.%return("a\\"b")',
  ])("understands %s", (text) => expect(parseTerms(text)).toBeDefined());

  it.each(["", "panic->", "50%panic", "2panic", "boom", 'return("a)', "panic panic"])("rejects %s", (text) =>
    expect(parseTerms(text)).toBeUndefined(),
  );
});

describe("answerTo()", () => {
  it("lists, sets and disables failpoints as gofail does", () => {
    expect(ask("PUT", "walAfterSync", "panic")).toEqual({ status: 204 });
    expect(ask("GET", "walAfterSync")).toEqual({ status: 200, text: "panic\n" });
    const lines = ask("GET", "").text?.split("\n") ?? [];
    expect(lines).toHaveLength(FAILPOINTS.length + 1);
    expect(lines.filter((line) => !line.endsWith("="))).toEqual(["walAfterSync=panic", ""]);
    expect(ask("DELETE", "walAfterSync")).toEqual({ status: 204 });
    expect(ask("DELETE", "walAfterSync").status).toBe(400);
    expect(ask("GET", "walAfterSync").status).toBe(404);
  });

  it("rejects unknown names and terms, and keeps the setting", () => {
    ask("PUT", "walAfterSync", "off");
    expect(ask("PUT", "walAfterSync", "boom").status).toBe(400);
    expect(ask("PUT", "failpoints", "nowhere=panic").status).toBe(400);
    expect(ask("PUT", "failpoints", "walAfterSync").status).toBe(400);
    expect(ask("PATCH", "walAfterSync").status).toBe(405);
    expect(ask("GET", "walAfterSync").text).toBe("off\n");
  });
});
