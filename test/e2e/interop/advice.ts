/** Finds a finding of `doctor`, and runs the command that it prints. */
import fs from "node:fs";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { must, realBin, run, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

export interface Finding {
  readonly step: string;
  readonly member?: string;
  readonly text: string;
  readonly command: string;
  readonly nextOn?: string;
}

export const bin = String(realBin);
export const start = (members: number, ...flags: string[]) =>
  TestCluster.start({ bins: Array(members).fill(bin), flags: ["--unsafe-no-fsync", ...flags] });
export const ctl = (at: string, ...words: string[]) =>
  must("etcdctl", [`--endpoints=${at}`, "--command-timeout=60s", ...words]);
export const write = (at: string, ...flags: string[]) => serves({ endpoint: at }, ...flags);

/** Waits until doctor has a finding with this text. Only its command keeps the `-ts` names. */
export const finding = (
  at: string,
  wanted: RegExp | { step: string; text: RegExp },
  ...flags: string[]
): Promise<Finding> => {
  const { step, text } = wanted instanceof RegExp ? { step: undefined, text: wanted } : wanted;
  return until(`doctor finds ${text}`, async () => {
    const words = [`--endpoints=${at}`, "doctor", "--interval=10ms", "--command-timeout=2s", "-w", "json", ...flags];
    const { findings = [] } = JSON.parse((await runInstalled("etcdctl", words)).stdout || "{}");
    return findings
      .map((each: Finding) => ({ ...each, text: each.text.replaceAll("tl-ts ", "tl ") }))
      .find((each: Finding) => text.test(each.text) && each.step === (step ?? each.step));
  });
};

export const shell = (line: string, cwd?: string): Promise<string> =>
  followAdvice([line], { env: { ETCDCTL_COMMAND_TIMEOUT: "20s", ETCDCTL_DIAL_TIMEOUT: "20s" }, ...(cwd && { cwd }) });

/** Runs the command with its placeholders filled in, and after a dry run the real one. */
export async function follow({ command }: Finding, values: Record<string, string> = {}, cwd?: string): Promise<string> {
  const line = Object.entries(values).reduce((text, [name, value]) => text.replace(name, value), command);
  if (line.includes(" --dry-run")) await shell(line, cwd);
  return shell(line.replace(" --dry-run", ""), cwd);
}

export async function fill({ endpoint }: Slot): Promise<void> {
  const put = () => run("etcdctl", [`--endpoints=${endpoint}`, "put", "large", "v".repeat(100_000)]);
  await until("the quota is reached", async () => (await put()).stderr.includes("space exceeded"));
}

export async function restartWith(cluster: TestCluster, slot: Slot, ...flags: string[]): Promise<void> {
  await slot.member?.stop();
  slot.flags = [...slot.flags, ...flags];
  await cluster.launch(slot);
  await until("it serves", async () => (await run("etcdctl", [`--endpoints=${slot.endpoint}`, "get", "k"])).code === 0);
}

export async function replace(cluster: TestCluster, slot: Slot, found: Finding): Promise<string> {
  const output = await until("it is replaced", () => follow(found).catch(() => undefined));
  await cluster.kill(slot);
  fs.rmSync(slot.dataDir, { recursive: true });
  slot.flags = [
    ...slot.flags,
    "--initial-cluster-state=existing",
    `--initial-cluster=${/CLUSTER="(.*)"/.exec(output)?.[1]}`,
  ];
  await cluster.launch(slot);
  return output;
}

/** Changes the value "the right value" in the database of a member, which keeps its revision. */
export async function diverge(cluster: TestCluster, slot: Slot): Promise<void> {
  await slot.member?.stop();
  const database = `${slot.dataDir}/member/snap/db`;
  fs.writeFileSync(database, fs.readFileSync(database, "latin1").replaceAll("right value", "wrong value"), "latin1");
  await cluster.restart(slot);
}
