import { AlarmAction, type AlarmMember, AlarmType, Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";

type Connection = Pick<Connected, "client" | "timeoutMs">;

export const listAlarms = ({ client, timeoutMs }: Connection, endpoint?: string) =>
  client.call(
    Maintenance.methods.alarm,
    { action: AlarmAction.Get, memberId: 0n, alarm: AlarmType.None },
    { timeoutMs, endpoint },
  );

export const disarm = ({ client, timeoutMs }: Connection, { memberId, alarm }: AlarmMember) =>
  client.call(Maintenance.methods.alarm, { action: AlarmAction.Deactivate, memberId, alarm }, { timeoutMs });

/** Returns the alarms in status responses, without duplicates: every member reports all alarms of the cluster. */
export function alarmsIn(statuses: readonly StatusResponse[]): readonly { memberId: bigint; alarm: string }[] {
  const errors = new Set(statuses.flatMap((status) => status.errors.map((text) => text.trim().replace(/\s+/g, " "))));
  return [...errors].flatMap((error) => {
    // An alarm looks like `memberID:1 alarm:NOSPACE `. Go omits an ID of 0, and varies the spaces between builds.
    const [, id = "0", alarm] = /^(?:memberID: ?(\d+) )?alarm: ?(\w+)/.exec(error) ?? [];
    return alarm === undefined ? [] : [{ memberId: BigInt(id), alarm }];
  });
}
