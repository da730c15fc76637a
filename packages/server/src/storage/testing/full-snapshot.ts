/** A small snapshot with rows in each of etcd's buckets, for tests that damage it. */
import { createHash } from "node:crypto";
import fs from "node:fs";
import { AlarmMember, AlarmType } from "@etcd-ts/client/wire";
import { compareBytes } from "../../lib/bytes.ts";
import { Role, User } from "../../pb/authpb.ts";
import { Lease } from "../../pb/leasepb.ts";
import { systemFiles } from "../file-system.ts";
import { encodeCounter, encodeKeyValue, encodeTombstone, revisionKey, tombstoneKey } from "../schema/index.ts";
import { writeBolt } from "./write-bolt.ts";

export type MutableRow = [key: Buffer, value: Buffer];
export type Buckets = Record<string, MutableRow[]>;

/** Of all users. */
export const PASSWORD = "secret";
const PASSWORD_HASH = Buffer.from("$2b$04$dqHJQzRK/03eGz/wYYOzw.3iKDE3L31qlDPH79RQRpWlHnjbYmEvi");
const COMPACT_REVISION = 4;
const LEASE_IDS = [7n, 0x694d_77aa_9e38_260fn];

const row = (key: string | Uint8Array, value: string | Uint8Array): MutableRow => [
  Buffer.from(key),
  Buffer.from(value),
];

/** Each round puts a key, overwrites another and puts a leased one in a transaction, and deletes the first. */
function keyRows(rounds: number): MutableRow[] {
  const rows: MutableRow[] = [];
  const lives = new Map<string, { readonly createRevision: number; readonly version: number }>();
  const put = (main: number, sub: number, name: string, valueBytes: number, lease: bigint = 0n): void => {
    const { createRevision = main, version = 0 } = lives.get(name) ?? {};
    lives.set(name, { createRevision, version: version + 1 });
    const content = { key: Buffer.from(name), value: Buffer.alloc(valueBytes, "v"), lease };
    const stored = encodeKeyValue({ ...content, createRevision, modRevision: main, version: version + 1 });
    rows.push([revisionKey(main, sub), stored]);
  };

  for (let round = 0, main = COMPACT_REVISION; round < rounds; round++, main += 3) {
    put(main, 0, `/changed/${round % 3}`, round === 5 ? 5000 : 20);
    put(main, 1, `/leased/${round}`, 150, LEASE_IDS[round % 2]);
    put(main + 1, 0, `/deleted/${round}`, 3);
    rows.push([tombstoneKey(main + 2, 0), encodeTombstone(Buffer.from(`/deleted/${round}`))]);
  }
  return rows;
}

function roleRow(name: string): MutableRow {
  const keyPermission = [{ permType: 2, key: Buffer.from(`/${name}/`), rangeEnd: Buffer.from(`/${name}0`) }] as const;
  return row(name, Role.encode({ name: Buffer.from(name), keyPermission }));
}

const userRow = (name: string): MutableRow =>
  row(name, User.encode({ name: Buffer.from(name), password: PASSWORD_HASH, roles: [name], options: {} }));

/** The users `app` and `root` have the role of their name. Nobody has the role `unused`. */
export const fullBuckets = ({ rounds = 2, hasAuth = false } = {}): Buckets => ({
  alarm: [row(AlarmMember.encode({ memberId: 0xabcn, alarm: AlarmType.NoSpace }), "")],
  auth: [row("authEnabled", Uint8Array.of(Number(hasAuth))), row("authRevision", encodeCounter(9))],
  authRoles: ["app", "root", "unused"].map(roleRow),
  authUsers: ["app", "root"].map(userRow),
  cluster: [row("clusterVersion", "3.5.0"), row("downgrade", '{"target-version":"","enabled":false}')],
  key: keyRows(rounds),
  lease: LEASE_IDS.map((id) =>
    row(Buffer.from(id.toString(16).padStart(16, "0"), "hex"), Lease.encode({ id, ttl: 3600 })),
  ),
  members: [row("abc", '{"id":2748,"peerURLs":["http://localhost:2380"],"name":"default"}')],
  members_removed: [row("def", "removed")],
  meta: [
    row("confState", '{"voters":[2748],"auto_leave":false}'),
    row("consistent_index", encodeCounter(500)),
    row("finishedCompactRev", revisionKey(COMPACT_REVISION, 0)),
    row("scheduledCompactRev", revisionKey(COMPACT_REVISION, 0)),
    row("term", encodeCounter(2)),
  ],
});

/** Writes the rows in the order of their keys, and a right sha256. Of equal keys, it takes the first. */
export async function writeBuckets(file: string, buckets: Buckets): Promise<void> {
  const rows = (bucket: string): MutableRow[] =>
    (buckets[bucket] ?? [])
      .toSorted(([a], [b]) => compareBytes(a, b))
      .filter(([key], i, all) => key.length > 0 && !all[i - 1]?.[0].equals(key));
  const target = await systemFiles.open(file, "create");
  await writeBolt({ rows }, target).finally(() => target.close());
  fs.appendFileSync(file, createHash("sha256").update(fs.readFileSync(file)).digest());
}

/** Lets `change` alter the database of a snapshot in place, and corrects its sha256. */
export function changeBytes(file: string, change: (database: Buffer) => void): void {
  const database = fs.readFileSync(file).subarray(0, -32);
  change(database);
  fs.writeFileSync(file, Buffer.concat([database, createHash("sha256").update(database).digest()]));
}
