/** A command that etcdctl prints acts on the same cluster in another shell, or refuses. */
import path from "node:path";
import { expect, test } from "vitest";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { ctl } from "../harness/cluster.ts";
import { Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";

test("a printed undo reaches the cluster that it was printed for, from any shell", async () => {
  using folder = temporaryFolder("pasted");
  const start = (name: string) => Member.start({ dataDir: path.join(folder.path, name), bin: realBin ?? ourBin });
  await using staging = await start("staging");
  await using production = await start("production");
  for (const value of ["old", "older", "today"]) await ctl(production, "put", "k", value);
  await ctl(staging, "put", "k", "good");
  const home = { XDG_CONFIG_HOME: folder.path, XDG_STATE_HOME: folder.path };
  await must("etcdctl", ["context", "add", "staging", `--endpoints=${staging.endpoint}`], { env: home });
  await must("etcdctl", ["context", "add", "production", `--endpoints=${production.endpoint}`], { env: home });
  await must("etcdctl", ["context", "use", "production"], { env: home });
  const [onStaging, onProduction] = [staging, production].map(({ endpoint }) => ({ ETCDCTL_ENDPOINTS: endpoint }));
  const cases = [
    { flags: [], env: onStaging, pastedWith: {}, isUndone: true },
    { flags: [], env: onStaging, pastedWith: onStaging, isUndone: true },
    {
      flags: [],
      env: { ...onStaging, XDG_CONFIG_HOME: path.join(folder.path, "none") },
      pastedWith: onStaging,
      isUndone: true,
    },
    { flags: [`--endpoints=${staging.endpoint}`], env: {}, pastedWith: {}, isUndone: true },
    { flags: ["--context=staging"], env: {}, pastedWith: onProduction, isUndone: false },
  ];
  for (const { flags, env, pastedWith, isUndone } of cases) {
    const stdin = '{"key":"k","value":"bad"}\n';
    const { stderr } = await runInstalled("etcdctl", [...flags, "import", "-"], { env: { ...home, ...env }, stdin });
    await followAdvice(stderr, {
      env: { ...home, ...pastedWith },
      exitCodes: [isUndone ? 0 : 1],
      check: async () => expect(await ctl(staging, "get", "k")).toBe(isUndone ? "k\ngood\n" : "k\nbad\n"),
    });
  }
  expect(await ctl(production, "get", "k")).toBe("k\ntoday\n");

  const stock = await run("etcdctl", [`--endpoints=${staging.endpoint}`, "get", "k"], {
    env: { ...home, ...onStaging },
  });
  expect([stock.code, stock.stderr]).toEqual([1, expect.stringContaining("shadowed")]);
});
