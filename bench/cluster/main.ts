/** Prints the table of the cluster commands. */
import fs from "node:fs";
import path from "node:path";
import { realBin, temporaryFolder } from "../../test/e2e/harness/processes.ts";
import { PRODUCTION_BYTES } from "../../test/e2e/harness/production-data.ts";
import { productionSnapshot } from "../../test/e2e/harness/production-snapshot.ts";
import { hasSshHosts } from "../../test/e2e/harness/ssh-hosts.ts";
import { median } from "../side-by-side/report.mjs";
import { JOBS, type Job } from "./jobs.ts";
import { type Setting, Stage, type Timing } from "./stage.ts";

interface Options {
  readonly data?: string;
  readonly only: string;
  readonly rounds: number;
}

const { small, "1GB": large } = PRODUCTION_BYTES;
const SETTINGS: readonly Setting[] = [
  { name: "8 MB", bytes: small },
  { name: "8 MB, 50 ms", bytes: small, roundTripMs: 50 },
  { name: "8 MB, 50 ms, no tools", bytes: small, roundTripMs: 50, lacksTools: true },
  { name: "1 GB", bytes: large },
];

const row = (...cells: readonly string[]): void => console.log(`| ${cells.join(" | ")} |`);

function medianOf(timings: readonly Timing[], field: keyof Timing): number | undefined {
  return median(timings.map((each) => each[field]));
}

async function measureJob(stage: Stage, { emptied = "", command, byHand }: Job, rounds: number): Promise<string[]> {
  const run = async (script: string): Promise<Timing> => {
    await stage.untilServing();
    await stage.empty(emptied);
    return stage.time(script);
  };
  const ours: Timing[] = [];
  const theirs: Timing[] = [];
  for (let round = 0; round < rounds; round++) {
    ours.push(await run(`etcdctl-ts cluster ${command}`));
    if (byHand) theirs.push(await run(byHand));
  }

  const text = (seconds: number | undefined): string => seconds?.toFixed(1) ?? "";
  const beside = (field: keyof Timing): string[] => {
    const [own = 0, other] = [medianOf(ours, field), medianOf(theirs, field)];
    return [text(own), text(other), other ? `${(own / other).toFixed(2)}x` : ""];
  };
  return [text(medianOf(ours, "questionSeconds")), ...beside("seconds"), ...beside("outageSeconds")];
}

export async function measure({ data, only, rounds }: Options): Promise<void> {
  if (!hasSshHosts) throw new Error("this benchmark needs root, and ssh, sshd and sudo on the PATH");
  using temporary = temporaryFolder("bench-cluster");
  const folder = path.resolve(data ?? temporary.path);
  fs.mkdirSync(folder, { recursive: true });

  row("job", "until the question, s", "whole, s", "by hand", "ratio", "without writes, s", "by hand", "ratio");
  console.log(`|---${"|--:".repeat(7)}|`);
  for (const setting of SETTINGS) {
    const nameOf = (job: Job): string => `cluster ${job.name}, ${setting.name}`;
    const jobs = JOBS.filter((job) => new RegExp(only).test(nameOf(job)));
    if (jobs.length === 0) continue;
    const snapshot = await productionSnapshot(folder, { bin: realBin ?? "", bytes: setting.bytes });
    using stage = await Stage.start(setting, snapshot);
    for (const job of jobs) row(nameOf(job), ...(await measureJob(stage, job, rounds)));
  }
}
