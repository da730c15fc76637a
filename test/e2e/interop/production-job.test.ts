/**
 * The main job on production-shaped data: three members of etcd at 80% of their quota, with a backup and a second client
 * running. ETCD_TS_DATA=100MB or 1GB selects a larger data set, and prints the sizes and how long writes have waited.
 */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { Backup, tools } from "../backup/harness.ts";
import { realBin } from "../harness/processes.ts";
import { fillProduction, PRODUCTION_BYTES } from "../harness/production-data.ts";
import { SecondClient } from "../harness/second-client.ts";
import { secureCluster } from "./secure-cluster.ts";

const size = (process.env["ETCD_TS_DATA"] ?? "small") as keyof typeof PRODUCTION_BYTES;
const report = (line: string) => size === "small" || console.log(line);
const FAST = ["--unsafe-no-fsync", "--log-level=error"];

it.skipIf(!realBin)(
  "etcd takes writes within its quota after each defragmentation and restore of production-shaped data",
  { timeout: size === "small" ? 300_000 : 3_600_000 },
  async () => {
    using cluster = await secureCluster({ tools, server: `${realBin}` });
    const { ctl, utl, start, urls, cwd } = cluster;
    const dbSizes = async (): Promise<number[]> =>
      JSON.parse(await ctl("endpoint status -w json")).map(
        ({ Status }: { Status: { dbSize: number } }) => Status.dbSize,
      );
    const put = async (): Promise<number> => JSON.parse(await ctl("put /written yes -w json")).header.revision;
    const remove = (round: string) => {
      for (const i of urls.keys()) fs.rmSync(path.join(cwd, `${round}-${i}`), { recursive: true });
    };

    let filled: { revision: number; hash: number; bytes: number };
    {
      await using _members = await start("old", undefined, [...FAST, "--quota-backend-bytes=8000000000"]);
      await cluster.enableAuth();
      await using client = await cluster.connect();
      const { revision } = await fillProduction(client, { bytes: PRODUCTION_BYTES[size] });
      filled = { revision, hash: await cluster.hash(revision), bytes: Math.max(...(await dbSizes())) };
    }
    const flags = ["--log-level=error", `--quota-backend-bytes=${Math.round(filled.bytes / 0.8)}`];
    report(`filled: ${filled.bytes} bytes, revision ${filled.revision}`);

    let last: { revision: number; hash: number; bytes: number };
    {
      await using members = await start("old", undefined, flags);
      await using client = await cluster.connect();
      /** Runs a step beside the second client, and returns the errors of its writes. */
      const beside = async (title: string, step: () => Promise<unknown>): Promise<readonly string[]> => {
        await using second = new SecondClient(client);
        await step();
        const { errors, puts, p99Ms, longestMs } = await second.stop();
        const waits = `${puts} puts, p99 ${Math.round(p99Ms)} ms, longest ${Math.round(longestMs)} ms, ${errors.length} failed`;
        report(`${title}: ${waits}; sizes ${await dbSizes()}`);
        expect(await cluster.hash(filled.revision)).toBe(filled.hash);
        return errors;
      };
      const repository = path.join(cwd, "repository");
      await using backup = new Backup([repository, ...cluster.words()], cluster.env);
      expect(await beside("base", () => backup.logs("saved the base"))).toEqual([]);
      expect(await beside("save", () => ctl("snapshot save saved.db", urls.slice(0, 1)))).toEqual([]);
      // A write fails if it reaches a member that is stopped, or that stays blocked for more than etcd's 7 s.
      await beside("online defrag", async () => {
        expect(await ctl("defrag --cluster --when size>0 --move-leader")).toContain("on 3 of 3 members");
      });
      const byEtcd = Math.max(...(await dbSizes()));
      await beside("offline defrag", async () => {
        for (const i of urls.keys()) await members.restart(i, () => utl("defrag", `--data-dir=old-${i}`));
      });
      expect(Math.max(...(await dbSizes()))).toBeLessThan(1.02 * byEtcd);
      const revision = await put();
      await backup.stores(repository, revision);
      last = { revision, hash: await cluster.hash(revision), bytes: Math.max(...(await dbSizes())) };
      expect(await backup.end("SIGTERM")).toBe(0);
    }
    remove("old");

    for (const [source, { revision, hash, bytes }] of [
      ["saved.db", filled],
      ["repository", last],
    ] as const) {
      {
        await using _members = await start("new", source, flags);
        expect(await cluster.hash(revision)).toBe(hash);
        report(`restored from ${source}: sizes ${await dbSizes()}`);
        // The first commits of the new cluster take a few pages.
        expect(Math.max(...(await dbSizes()))).toBeLessThan(bytes + 200_000);
        await put();
        expect(await ctl("alarm list")).toBe("");
      }
      remove("new");
    }
  },
);
