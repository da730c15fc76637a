/** `etcdctl cluster doctor` and `cluster recover` beside each kind of server, with stand-ins for ssh and systemd. */
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { ourBin, realBin } from "../harness/processes.ts";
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
});
