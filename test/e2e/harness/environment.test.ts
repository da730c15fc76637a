import { expect, it } from "vitest";
import { isolate, registryEnvironment } from "../../environment.ts";

function isolated(callers: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const env = { ...callers };
  isolate(env, { temporary: "/run", home: "/run/home" });
  return env;
}

it("tests get their own settings from the caller, but none of the programs'", () => {
  const kept = ["ETCD_REAL_BIN", "ETCD_TS_SEED", "ETCD_VERIFY", "UPDATE_GOLDEN"];
  const ofPrograms = ["ETCD_NAME", "ETCDCTL_USER", "ETCD_TS_STACK", "AWS_PROFILE", "https_proxy", "HTTP_PROXY"];
  const ofShell = ["NO_COLOR", "FORCE_COLOR", "TERM", "LANG", "LC_ALL", "TZ", "HOME", "XDG_CONFIG_HOME", "TMPDIR"];
  const env = isolated(Object.fromEntries([...kept, ...ofPrograms, ...ofShell].map((name) => [name, "given"])));
  expect(Object.keys(env).filter((name) => env[name] === "given")).toEqual(kept);
});

it("npm gets the caller's proxy, certificates and home back, but no proxy for loopback", () => {
  const callers = { https_proxy: "http://proxy", NODE_EXTRA_CA_CERTS: "/ca", HOME: "/home/a", NO_PROXY: ".corp" };
  expect(registryEnvironment(isolated(callers))).toMatchObject({ ...callers, NO_PROXY: ".corp,127.0.0.1,localhost" });
});

it("this test runs in that environment", () => {
  expect(process.env).toMatchObject({ TZ: "UTC", HOME: expect.stringMatching(/etcd-\w{6}.home$/) });
});
