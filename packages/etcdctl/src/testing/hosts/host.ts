// One host in memory: its units, its files, and its etcd. Tests change the fields.
import type { EncryptionGroup } from "@etcd-ts/cli/operations";
import type { MemberProcess } from "../../agent/processes.ts";
import type { MemberRecord } from "../../agent/view.ts";
import type { SettingsAnswer } from "../../hosts/settings.ts";
import type { MissingMount } from "../../agent/mounts.ts";

export const DATA_DIR = "/var/lib/etcd";

/** What the members of one cluster share. */
export interface History {
  readonly id: string;
  members: MemberRecord[];
  leader?: string | undefined;
  alarms: { memberId: string; alarm: string }[];
  /** The `restored` of the plan that has made it. */
  readonly restored?: string;
}

/** A data directory. */
export interface Data {
  history: History;
  memberId: string;
  /** Undefined if its database is damaged. */
  revision: number | undefined;
  hasServed: boolean;
  /** What `salvage` finds. Damage keeps etcd from starting. */
  defect?: "damaged" | "killed" | "v2";
  /** Of its keys, if that differs from the usual one. */
  hash?: number;
  /** Nothing links its history to that of the others. */
  isUnproven?: boolean;
  /** By default, the log ends at the index that equals its revision. */
  logEnd?: { lastTerm: number; lastIndex: number };
  /** The snapshot from which it was restored. */
  readonly origin?: string | undefined;
}

export type Flags = Record<string, string>;

export const recordOf = (name: string, id = name): MemberRecord => ({
  id,
  name,
  isLearner: false,
  peerUrls: [`http://${name}:2380`],
  clientUrls: [`http://${name}:2379`],
});

export class FakeHost {
  readonly address: string;
  /** One that `asks` needs a password, and so fails if it must be quiet. */
  login: "works" | "asks" | "hangs" | "unreachable" | "denied" = "works";
  /** Programs whose command line matches never end. */
  hanging: Pick<RegExp, "test"> | undefined;
  /** Programs whose command line matches exit with 1, or lose the connection. */
  failing: RegExp | undefined;
  lost: Pick<RegExp, "test"> | undefined;
  /** The command line of each program that has run. */
  readonly programs: string[] = [];
  /** The programs that run now, and the most that have run at once. Each takes a session of SSH. */
  readonly sessions = { open: 0, max: 0 };
  readonly files = new Map<string, string>();
  system: string | undefined;
  missingMounts: MissingMount[] = [];
  freeKb = 10_000_000;
  bootId = "first";
  lock: { readonly lose: () => void } | undefined;

  /** By name, with the properties that `systemctl show` prints. */
  readonly units = new Map<string, Flags>([["etcd", {}]]);
  /** Takes effect at `systemctl daemon-reload`. */
  unitEdit: (() => void) | undefined;
  /** Under kubeadm, those that run, apart from etcd. */
  containers: Set<string> | undefined;
  hasManifests = true;
  isApiServerReady = true;
  apiServerFlags: Flags = {};
  encryption: EncryptionGroup[] = [];

  /** The settings on its disk. */
  flags: Flags;
  moreSettings: Partial<SettingsAnswer> = {};
  version = "3.5.30";
  readonly disks = new Map<string, Data>();
  /** The member that waits for its exchange. */
  built: { readonly token: string; readonly snapshot: string } | undefined;
  needsStopToBuild = false;
  /** Set while etcd runs. */
  process: { readonly flags: Flags; readonly version: string; readonly dataDir: string } | undefined;
  processFacts: Partial<MemberProcess> = {};
  /** Its etcd, or one of its containers, outlives each stop. */
  stubborn: string | undefined;
  /** Its etcd exits at each start, with this line. */
  exitsWith: string | undefined;
  /** What its etcd has logged since its last start. */
  journal = "";
  isLagging = false;
  /** The number of further looks at which it answers no linearizable read. */
  failingReads = 0;
  /** The number of further looks at which it answers no client, because it is being defragmented. */
  defragmentingLooks = 0;
  /** Its etcd runs, but answers no client. */
  isSilent = false;
  clockAheadMs = 0;
  /** The hosts with which it has no connection. */
  readonly cutFrom = new Set<string>();

  constructor(address: string) {
    this.address = address;
    this.flags = {
      name: address,
      "data-dir": DATA_DIR,
      "initial-advertise-peer-urls": `http://${address}:2380`,
      "advertise-client-urls": `http://${address}:2379`,
      "initial-cluster-state": "existing",
    };
  }

  /** That of its process, or else of its next start. */
  get data(): Data | undefined {
    return this.disks.get(this.process?.dataDir ?? this.flags["data-dir"] ?? "");
  }

  get clientUrl(): string | undefined {
    return this.process?.flags["advertise-client-urls"];
  }

  unit(name: string): Flags {
    return this.units.getOrInsert(name, {});
  }

  /** Returns whether a drop-in keeps this unit from starting. */
  isBlocked(name: string): boolean {
    const dropIn = this.files.get(`/etc/systemd/system/${name}.service.d/etcd-ts-blocked.conf`) ?? "";
    return this.files.has(/^AssertPathExists=!(.*)/m.exec(dropIn)?.[1] ?? "");
  }

  isActive(name: string): boolean {
    if (name === "etcd" && !this.containers) return this.process !== undefined;
    return this.units.get(name)?.["ActiveState"] === "active";
  }

  useKubeadm(): void {
    this.units.delete("etcd");
    this.unit("kubelet")["ActiveState"] = "active";
    this.containers = new Set(["kube-apiserver"]);
    this.processFacts = { cgroup: "/kubepods/etcd", isContained: true };
  }

  runPatroni({ isReplica = false, timeline = 1, store = "etcd3" } = {}): void {
    Object.assign(this.unit("patroni"), {
      ActiveState: "active",
      UnitFileState: "enabled",
      ExecStart: "{ argv[]=/usr/bin/patroni /p.yml ; }",
    });
    const config = { scope: "shop", name: this.address, [store]: { hosts: "a:2379" }, postgresql: { data_dir: "/pg" } };
    this.files.set("/p.yml", JSON.stringify(config));
    this.files.set("/pg/control", `Latest checkpoint location: 0/A0\nLatest checkpoint's TimeLineID: ${timeline}\n`);
    if (isReplica) this.files.set("/pg/standby.signal", "");
  }

  settingsOf(flags: Flags, origin: string): SettingsAnswer {
    const entries = Object.entries(flags).map(([name, value]) => [name, { value, path: value, origin }]);
    return { program: "/usr/bin/etcd", entries: Object.fromEntries(entries), ofEtcdctl: {} };
  }
}
