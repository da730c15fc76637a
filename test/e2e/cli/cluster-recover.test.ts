/** `etcdctl cluster doctor` and `cluster recover` beside each kind of server, with stand-ins for ssh and systemd. */
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { ourBin, realBin, runFile, until } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";

describe.runIf(process.platform === "linux")("cluster recover", () => {
  for (const [title, bin] of Object.entries({ etcd: realBin, "etcd-ts": ourBin })) {
    it.skipIf(!bin)(
      `brings back two of five members of ${title}, one of which lags, by the advice of cluster doctor`,
      async () => {
        await using hosts = await StandInHosts.start(5, bin);
        const { cluster } = hosts;
        const [behind, newest, ...lost] = cluster.slots;
        const client = await cluster.client;
        await client.put("early", "1");
        await cluster.moveLeader(newest!);
        await behind!.member!.stop();
        const env = { ETCDCTL_ENDPOINTS: newest!.endpoint };
        const lease = (await hosts.etcdctl(["lease", "grant", "200"], { env })).stdout.split(" ")[1];
        for (const words of [
          ["late", "2"],
          ["leader", "m5", `--lease=${lease}`],
        ])
          expect((await hosts.etcdctl(["put", ...words], { env })).code).toBe(0);
        for (const slot of [newest!, ...lost]) await cluster.kill(slot);
        for (const { name } of lost) fs.rmSync(hosts.path(name), { recursive: true });

        fs.symlinkSync(`${ourBin}/etcdctl`, hosts.path("etcdctl-ts"));
        const found = await hosts.sh(`${hosts.path("etcdctl-ts")} cluster doctor m1 m2 m3 m4 m5 -w=json`);
        const { next } = JSON.parse(found.stdout);
        expect([found.code, next.commands, hosts.events()]).toEqual([1, ["etcdctl-ts cluster recover m1 m2"], []]);
        const { code, stdout, stderr } = await hosts.sh(next.commands[0]);
        expect([code, stdout], stderr).toEqual([
          0,
          expect.stringMatching(/data of m2, up to its revision 4.*Left out: m., m., m./s),
        ]);

        const served = await hosts.etcdctl(["get", "", "--prefix", "-w=json"], {
          env: { ETCDCTL_ENDPOINTS: behind!.endpoint },
        });
        const { header, kvs } = JSON.parse(served.stdout);
        expect(kvs.map(({ key }: { key: string }) => atob(key))).toEqual(["early", "late"]);
        expect(header.revision).toBeGreaterThan(1e9);
        const snapshot = hosts.path(`m2/work/${/m2:\S+\/(recovered-\w+\.db)/.exec(stdout)![1]}`);
        expect((await hosts.etcdctl(["snapshot", "status", snapshot])).code).toBe(0);
        expect((await hosts.etcdctl(["cluster", "doctor", "m1", "m2"])).code).toBe(0);
      },
    );
  }

  it.skipIf(!realBin)(
    "offers a choice between an old member with a purged WAL and a restored one with its IDs",
    async () => {
      await using hosts = await StandInHosts.start(3, realBin, ["--snapshot-count=20", "--max-wals=1"]);
      const { cluster } = hosts;
      const [a, b, old] = cluster.slots;
      const client = await cluster.client;
      const wals = () => fs.readdirSync(`${old!.dataDir}/member/wal`).filter((name) => name.endsWith(".wal"));
      await client.put("early", "1");
      const backup = hosts.path("backup.db");
      expect(
        (await hosts.etcdctl(["snapshot", "save", backup], { env: { ETCDCTL_ENDPOINTS: a!.endpoint } })).code,
      ).toBe(0);
      for (let i = 0; i < 50; i++) await client.put("large", "x".repeat(1_400_000));
      for (let i = 0; i < 45; i++) await client.put("large", "");
      await old!.member!.stop();
      await cluster.restart(old!);
      await until("etcd has purged its first WAL file", async () => !wals()[0]!.startsWith("0000000000000000-"));
      for (const slot of cluster.slots) await cluster.kill(slot);

      const initial = a!.flags.slice(0, 2).concat(a!.flags.slice(4, 6));
      for (const { name, dataDir, peerUrl } of [a!, b!]) {
        fs.rmSync(dataDir, { recursive: true });
        const own = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
        expect((await runFile(`${realBin}/etcdutl`, ["snapshot", "restore", backup, ...own, ...initial])).code).toBe(0);
      }
      await Promise.all([a!, b!].map((slot) => cluster.restart(slot)));
      const env = { ETCDCTL_ENDPOINTS: a!.endpoint };
      expect((await hosts.etcdctl(["put", "acknowledged", "yes"], { env })).code).toBe(0);
      // A stop writes the row to the database, where it differs from the old member's.
      for (const slot of [b!, a!]) await slot.member!.stop();
      fs.rmSync(hosts.path("m2"), { recursive: true });

      const { next } = JSON.parse((await hosts.etcdctl(["cluster", "doctor", "m1", "m3", "-w=json"])).stdout);
      const choices = ["m1", "m3"].map((name) => `etcdctl cluster recover --from=${name} m1 m3`);
      expect([next.kind, next.commands.toSorted()]).toEqual(["choose", choices]);
      const { code, stderr } = await hosts.sh(choices[0]!);
      expect(code, stderr).toBe(0);
      const served = await hosts.etcdctl(["get", "", "--prefix"], { env: { ETCDCTL_ENDPOINTS: old!.endpoint } });
      expect(served.stdout).toBe("acknowledged\nyes\nearly\n1\n");
    },
  );
});
