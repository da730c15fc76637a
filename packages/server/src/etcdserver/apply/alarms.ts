/** Active alarms of all members, stored in table `alarm` and equal on every member. */
import { AlarmMember, AlarmType } from "@etcd-ts/client/wire";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { type BackendReader, type BackendTxn, compareIds } from "../../storage/index.ts";

/** The first alarm of a type was raised, or the last one was disarmed. */
interface AlarmChange {
  readonly type: number;
  readonly isRaised: boolean;
  /** It happened before the store was loaded, so members may have started since then unseen. */
  readonly isPresumed?: true;
}

export class AlarmStore {
  #alarms: AlarmMember[] = [];
  #lastChange: AlarmChange | undefined;
  /** Members that have started since {@link lastChange}. */
  readonly startedSinceChange = new Set<bigint>();

  constructor(reader: BackendReader) {
    this.reload(reader);
  }

  reload(reader: BackendReader): void {
    this.#alarms = [];
    reader.scan("alarm", {}, (key) => {
      this.#alarms.push(AlarmMember.decode(key));
    });
    this.#sort();
    const last = this.#alarms.at(-1);
    this.#changed(last && { type: last.alarm, isRaised: true, isPresumed: true });
  }

  /** Decides what etcd before 3.5.36 checks: see admission.ts. */
  get lastChange(): AlarmChange | undefined {
    return this.#lastChange;
  }

  get isAnyActive(): boolean {
    return this.#alarms.length > 0;
  }

  /** Returns the alarms of one type, or all for type None; ordered by type, then member. */
  get(type: number): AlarmMember[] {
    return this.#alarms.filter((alarm) => type === AlarmType.None || alarm.alarm === type);
  }

  has(type: number): boolean {
    for (const alarm of this.#alarms) if (alarm.alarm === type) return true;
    return false;
  }

  /** Raises an alarm; does nothing if it is active already. */
  activate(tx: BackendTxn, alarm: AlarmMember): void {
    if (this.#find(alarm)) return;
    if (!this.has(alarm.alarm)) this.#changed({ type: alarm.alarm, isRaised: true });
    this.#alarms.push(AlarmMember.create(alarm));
    this.#sort();
    tx.put("alarm", AlarmMember.encode(alarm), EMPTY_BYTES);
  }

  /** Returns false if there is no such alarm. */
  deactivate(tx: BackendTxn, alarm: AlarmMember): boolean {
    const known = this.#find(alarm);
    if (!known) return false;
    this.#alarms = this.#alarms.filter((other) => other !== known);
    tx.delete("alarm", AlarmMember.encode(known));
    if (!this.has(alarm.alarm)) this.#changed({ type: alarm.alarm, isRaised: false });
    return true;
  }

  #changed(change: AlarmChange | undefined): void {
    this.#lastChange = change;
    this.startedSinceChange.clear();
  }

  #find(alarm: AlarmMember): AlarmMember | undefined {
    return this.#alarms.find((other) => other.memberId === alarm.memberId && other.alarm === alarm.alarm);
  }

  #sort(): void {
    this.#alarms.sort((a, b) => a.alarm - b.alarm || compareIds(a.memberId, b.memberId));
  }
}

export function alarmName(type: number): string {
  const name = Object.entries(AlarmType).find(([, value]) => value === type)?.[0];
  return name?.toUpperCase() ?? String(type);
}
