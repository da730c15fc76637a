// A member of etcd-ts whose disk is short gives its clients the error of NOSPACE, but raises no alarm.
import { ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { disksOf, diskText, isShort, shortageOf } from "../../members/disk.ts";
import { readMetrics } from "../../members/metrics.ts";
import type { CommandContext, Connected } from "../../context.ts";

const REFUSED_METRIC = "etcd_ts_disk_write_refused";

/**
 * Names the endpoints that are short of disk. If all are, and one has refused a write, that outage counts as an alarm.
 * Returns true if a smaller database can end it.
 * @throws ExitError if it cannot
 */
export async function disksNeedRecovery(context: CommandContext): Promise<boolean> {
  await using connected = await context.connect({ isProbe: true, isAnonymous: true });
  const { endpoints } = connected.client;
  const found = endpoints.map(async (endpoint) => {
    const metrics = await readMetrics(connected, endpoint);
    const disks = disksOf(metrics);
    const disk = disks.find(isShort);
    const hasRefused = metrics?.value(REFUSED_METRIC) === 1;
    return disk ? [{ ...shortageOf(terminalText(endpoint), disk, disks), hasRefused }] : [];
  });
  const shortages = (await Promise.all(found)).flat();
  const isOutage = shortages.length === endpoints.length && shortages.some(({ hasRefused }) => hasRefused);
  const canHelp = shortages.some(({ canShrinkEnough }) => canShrinkEnough);
  if (isOutage && !canHelp) {
    throw new ExitError(ERROR, `there is no NOSPACE alarm, but ${shortages.map(({ text }) => text).join("\n")}`);
  }
  for (const { text } of shortages) context.io.err.write(`Warning: ${text}. That keeps the history.\n`);
  return isOutage && canHelp;
}

/** Names the members whose commits may be waiting for disk space. */
export async function shortDiskNotes(
  connected: Connected,
  members: readonly { readonly endpoint: string }[],
): Promise<string[]> {
  const notes = members.map(async ({ endpoint }) => {
    const disk = disksOf(await readMetrics(connected, endpoint).catch(() => undefined)).find(isShort);
    if (!disk) return [];
    const advice = "If this step does not end, free some space there, and it goes on by itself";
    return [`${endpoint} is short of space: ${diskText(disk)}. ${advice}.`];
  });
  return (await Promise.all(notes)).flat();
}
