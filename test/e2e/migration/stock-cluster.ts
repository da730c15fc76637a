/**
 * Members of the real etcd whose version can change. Their peer URLs are sockets in the cluster's folder, so that
 * recorded data directories start anywhere.
 */
import fs from "node:fs";
import path from "node:path";
import { brotliCompressSync, brotliDecompressSync } from "node:zlib";
import {
  httpGet,
  httpRequest,
  Member,
  ourBin,
  realBin,
  recordedBin,
  temporaryFolder,
  until,
} from "../harness/processes.ts";

export const BINS = {
  "3.4": process.env["ETCD_REAL_34_BIN"],
  "3.5.16": recordedBin,
  "3.5": realBin,
  "3.6": process.env["ETCD_REAL_36_BIN"],
  "3.7": process.env["ETCD_REAL_37_BIN"],
  main: process.env["ETCD_REAL_MAIN_BIN"],
  ours: ourBin,
};
export type Release = keyof typeof BINS;

export const peerUrlOf = (name: string): string => `unix://${name}:0`;
export const recordingOf = (name: string): string => path.join(import.meta.dirname, "testdata", `${name}.bin`);

export class StockCluster implements AsyncDisposable {
  readonly folder = temporaryFolder("stock");
  readonly members = new Map<string, Member>();
  names = ["a"];

  static recorded(name: string): StockCluster {
    const cluster = new StockCluster();
    const files: Record<string, string> = JSON.parse(
      brotliDecompressSync(fs.readFileSync(recordingOf(name))).toString(),
    );
    for (const [file, bytes] of Object.entries(files)) {
      fs.mkdirSync(path.dirname(cluster.at(file)), { recursive: true, mode: 0o700 });
      fs.writeFileSync(cluster.at(file), bytes, "latin1");
    }
    cluster.names = fs.readdirSync(cluster.folder.path).sort();
    return cluster;
  }

  /** Stores the files of the stopped members, without most of the zeros at their ends. */
  record(name: string): void {
    const files = fs
      .readdirSync(this.folder.path, { recursive: true, encoding: "utf8" })
      .filter((file) => /\/db$|\.(?:snap|wal)$/.test(file));
    const contents = files.map((file) => {
      const bytes = fs.readFileSync(this.at(file));
      const pages = Math.ceil(bytes.findLastIndex(Boolean) / 4_096) + 1;
      return [file, bytes.toString("latin1", 0, pages * 4_096)];
    });
    fs.writeFileSync(recordingOf(name), brotliCompressSync(JSON.stringify(Object.fromEntries(contents))));
  }

  at(...names: string[]): string {
    return path.join(this.folder.path, ...names);
  }

  get first(): Member {
    return this.members.get("a") as Member;
  }

  async launch(name: string, release: Release, ...more: string[]): Promise<Member> {
    const flags = [
      ...[`--listen-peer-urls=${peerUrlOf(name)}`, `--initial-advertise-peer-urls=${peerUrlOf(name)}`],
      `--initial-cluster=${this.names.map((each) => `${each}=${peerUrlOf(each)}`)}`,
      ...["--heartbeat-interval=50", "--election-timeout=500", ...more],
    ];
    const bin = BINS[release];
    if (bin === undefined) throw new Error(`no variable names etcd ${release}`);
    const member = await Member.launch({ name, dataDir: this.at(name), bin, flags });
    this.members.set(name, member);
    return member;
  }

  /** Stops all members, starts them with this release, and waits until they serve. */
  async start(release: Release, ...flags: string[]): Promise<void> {
    await this.stop();
    for (const name of this.names) await this.launch(name, release, ...flags);
    await Promise.all([...this.members.values()].map((member) => member.ready()));
  }

  async untilVersion(version: string): Promise<void> {
    for (const { clientUrl } of this.members.values()) {
      await until(`the cluster has version ${version}`, async () => {
        const { etcdcluster, storage = etcdcluster } = JSON.parse(await httpGet(`${clientUrl}/version`));
        return etcdcluster === `${version}.0` && storage === etcdcluster;
      });
    }
  }

  /** Repeats a call of the JSON gateway until it succeeds. */
  call(route: string, body: object = {}, { clientUrl } = this.first) {
    return until(`${route} succeeds`, async () => {
      const { status, text } = await httpRequest(`${clientUrl}/v3/${route}`, { method: "POST" }, JSON.stringify(body));
      if (status !== 200) throw new Error(text);
      return JSON.parse(text);
    });
  }

  async stop(): Promise<void> {
    for (const member of this.members.values()) await member.stop();
  }

  async kill(): Promise<void> {
    await Promise.all([...this.members.values()].map((member) => member.kill()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    this.folder[Symbol.dispose]();
  }
}
