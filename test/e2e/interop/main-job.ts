/** The operator's main job on three members with TLS and auth: list, save, restore and defragment. */
import { expect } from "vitest";
import { ourBin } from "../harness/processes.ts";
import { secureCluster } from "./secure-cluster.ts";

/** @param bins the folders of the tools and of the server */
export async function mainJob({ tools, server }: { readonly tools: string; readonly server: string }): Promise<void> {
  using cluster = await secureCluster({ tools, server });
  const { ctl, utl, start, urls, input } = cluster;
  let revision = 0;
  const hash = (): Promise<number> => cluster.hash(revision);
  const list = async (bin = tools) => JSON.parse(await ctl(`get --prefix / --rev=${revision} -w json`, urls, bin)).kvs;

  let before: { hash: number; kvs: unknown[] };
  {
    await using _cluster = await start("old", input);
    await cluster.enableAuth();
    revision = JSON.parse(await ctl("put /config/color blue -w json")).header.revision;
    before = { hash: await hash(), kvs: await list() };
    expect(before.kvs.length).toBeGreaterThan(input ? 300 : 0);
    expect(await list(server)).toEqual(before.kvs);
    await ctl("snapshot save saved.db", urls.slice(0, 1));
    expect((await ctl("defrag --cluster")).match(/^Finished defragmenting/gm)).toHaveLength(3);
    expect(await hash()).toBe(before.hash);
  }
  const status = await utl("snapshot", "status", "saved.db", "-w", "json");
  expect(JSON.parse(status).revision).toBeGreaterThanOrEqual(revision);
  {
    await using _cluster = await start("new", "saved.db");
    expect({ hash: await hash(), kvs: await list() }).toEqual(before);
    expect(await ctl("auth status")).toContain("Authentication Status: true");
  }
  // etcd's etcdutl cannot open the database of this server.
  if (server === ourBin && tools !== ourBin) return;
  for (const i of urls.keys()) await utl("defrag", `--data-dir=new-${i}`);
  await using _cluster = await start("new", undefined);
  expect(await hash()).toBe(before.hash);
}
