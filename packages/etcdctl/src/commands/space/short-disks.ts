// A member of etcd-ts whose disk is short gives its clients the error of NOSPACE, but raises no alarm.
import { ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { disksOf, isShort, shortageOf } from "../../cluster/disk.ts";
import { readMetrics } from "../../cluster/metrics.ts";
import type { CommandContext } from "../../context.ts";

/**
 * Names the endpoints that refuse writes for their disk. Returns true if all do, and a smaller database can help them.
 * @throws ExitError if all do and it cannot, except in a dry run
 */
export async function disksNeedRecovery(context: CommandContext): Promise<boolean> {
  await using connected = await context.connect({ isProbe: true, isAnonymous: true });
  const { endpoints } = connected.client;
  const found = endpoints.map(async (endpoint) => {
    const disks = disksOf(await readMetrics(connected, endpoint));
    const disk = disks.find(isShort);
    return disk ? [shortageOf(terminalText(endpoint), disk, disks)] : [];
  });
  const shortages = (await Promise.all(found)).flat();
  const areAllShort = shortages.length === endpoints.length;
  const canHelp = shortages.some(({ canShrinkEnough }) => canShrinkEnough);
  if (areAllShort && !canHelp && !context.flags.bool("dry-run")) {
    throw new ExitError(ERROR, `there is no NOSPACE alarm, but ${shortages.map(({ text }) => text).join("\n")}`);
  }
  for (const { text } of shortages) context.io.err.write(`Warning: ${text}. That keeps the history.\n`);
  return areAllShort && canHelp;
}
