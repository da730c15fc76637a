/** Jobs with several endpoints, a password and the default timeouts, far away from their cluster. */
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { freePort, Member, must, realBin, run, temporaryFolder } from "../harness/processes.ts";

/** The dial timeout covers two such round trips, to connect and to choose the cluster, but not a third. */
const ROUND_TRIP_MS = 680;

async function longLink(from: number, to: number): Promise<net.Server> {
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ host: "127.0.0.1", port: to, noDelay: true });
    near.on("data", (bytes) => setTimeout(() => far.write(bytes), ROUND_TRIP_MS));
    far.pipe(near);
    near.on("error", () => {}).on("close", () => far.destroy());
    far.on("error", () => {});
  });
  await once(server.listen(from, "127.0.0.1"), "listening");
  return server;
}

describe.skipIf(!realBin)("over a long link with a password", { tags: ["slow"] }, () => {
  let folder: ReturnType<typeof temporaryFolder>;
  let member: Member;
  let links: net.Server[];
  let env: Record<string, string>;

  beforeAll(async () => {
    folder = temporaryFolder("far-login");
    const clientPort = await freePort();
    const ports = [await freePort(), await freePort(), await freePort()];
    const endpoints = ports.map((port) => `http://127.0.0.1:${port}`).join();
    links = await Promise.all(ports.map((port) => longLink(port, clientPort)));
    const flags = ["--unsafe-no-fsync", "--bcrypt-cost=4", `--advertise-client-urls=${endpoints}`];
    member = await Member.start({ bin: realBin!, dataDir: `${folder.path}/data`, clientPort, flags });
    for (const line of [
      "put /key old",
      "put /key new",
      "put /gone v",
      "del /gone",
      "user add root:secret",
      "auth enable",
    ])
      await must("etcdctl", [`--endpoints=${member.endpoint}`, ...line.split(" ")]);

    env = { XDG_CONFIG_HOME: folder.path, XDG_STATE_HOME: folder.path };
    await must("etcdctl", ["context", "add", "far", `--endpoints=${endpoints}`], { env });
    fs.writeFileSync(`${folder.path}/keys.jsonl`, '{"key":"/imported","value":"v"}\n');
  });

  afterAll(async () => {
    for (const link of links) link.close();
    await member?.kill();
    folder[Symbol.dispose]();
  });

  it.each([
    ["ls /", "key"],
    ["export /key", "new"],
    ["import FOLDER/keys.jsonl", "1 key"],
    ["history /key", "old"],
    ["deletions /", "/gone"],
    ["revert /gone --rev=4", "1 key put"],
    ["space /", "PREFIX"],
    ["backup run FOLDER/repository --once", "Backed up"],
    ["snapshot save --require-leader FOLDER/backup.db", "Snapshot saved"],
    ["endpoint health --voters", "is healthy"],
    ["defrag --cluster --dry-run", "would"],
  ])("%s succeeds with the default timeouts", async (line, expected) => {
    const words = line.replace("FOLDER", folder.path).split(" ");
    const { code, stdout, stderr } = await run("etcdctl", ["--context=far", "--user=root:secret", ...words], { env });
    expect([code, stdout + stderr]).toEqual([0, expect.stringContaining(expected)]);
  });
});
