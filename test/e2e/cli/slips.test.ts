/** The answer to a slip at the terminal leads to the command that was meant. */
import path from "node:path";
import { expect, test } from "vitest";
import { followAdvice } from "../harness/advice.ts";
import { ctl } from "../harness/cluster.ts";
import { Member, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

test.skipIf(!hasScript)("an operator who follows the hints gets a deleted folder back", async () => {
  using folder = temporaryFolder("slips");
  const cwd = folder.path;
  const start = (name: string) => Member.start({ dataDir: path.join(cwd, name), bin: realBin ?? ourBin });
  await using member = await start("data");
  const type = async (line: string): Promise<string> => {
    const env = { TERM: "dumb", ETCDCTL_ENDPOINTS: member.endpoint, XDG_STATE_HOME: cwd };
    const terminal = new Terminal(["sh", "-c", `cd "$0" && "$1"/${line}; echo "exit $?"`, cwd, ourBin], env);
    await terminal.end();
    return terminal.shown;
  };
  await ctl(member, "put", "/app/a", "1");
  expect(await type("etcdctl snapshot save b.gz")).toMatch(/not compressed.*--compress\.\nexit 0/);
  expect(await type("etcdctl snapshot save c.gz --compress")).toMatch(/saved at c\.gz\nexit 0/);
  await ctl(member, "del", "/app/a");

  expect(await type("etcdctl import b.gz")).toMatch(/is a snapshot.*revert --from.*\nexit 3/);
  expect(await type("etcdctl revert /app/")).toMatch(/--from.*history.*deletions.*\nexit 1/);
  for (const words of ["/app/ --from b.gz", "/app --from - <b.gz"])
    expect(await type(`etcdctl revert ${words}`)).toMatch(/add --prefix\.\n.*exit 1/s);
  expect(await type("etcdctl revert /app/ --rev=2")).toMatch(/add --prefix\.\n.*exit 0/s);
  expect(await type("etcdctl revert /other/ --from b.gz")).toContain("the source has no such keys");
  expect(await type("etcdctl revert /app/a --from b.gz --dry-run")).toMatch(/^\/app\/a: PUT/m);
  expect(await type("etcdctl revert /app/ --from b.gz --prefix --yes")).not.toContain("Warning");
  expect(await ctl(member, "get", "/app/a")).toBe("/app/a\n1\n");

  await type("etcdutl snapshot restore b.gz");
  for (const [words, dataDir] of [
    ["b.gz new", "new"],
    ["b.gz", "default.etcd"],
  ] as const) {
    const advice = (await type(`etcdutl snapshot restore ${words}`)).replace("etcdutl ", "etcdutl-ts ");
    await followAdvice(advice, { cwd });
    await using restored = await start(dataDir);
    expect(await ctl(restored, "get", "/app/a")).toBe("/app/a\n1\n");
  }
});
