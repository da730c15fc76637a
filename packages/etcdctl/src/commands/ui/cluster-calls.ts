// The calls with which the page looks at the members, as `top` and `doctor` do.
import { openObserver } from "../../members/observer.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { examine } from "../doctor/examine.ts";
import { findingsOf } from "../doctor/advice.ts";
import { pageJson } from "../doctor/page.ts";
import type { Finding } from "../doctor/finding.ts";
import { findMembers } from "../top/index.ts";
import { Poller } from "../top/poller.ts";
import { type Report, reportOf } from "../top/report.ts";

const DOCTOR_MS = 3_000;

export function clusterCalls(context: CommandContext, connect: () => Promise<Connected<CtlClient>>) {
  let poller: Poller | undefined;
  let polling: Promise<Report> | undefined;
  const poll = async (): Promise<Report> => {
    const connected = await connect();
    poller ??= new Poller(context.io, connected, await findMembers({ connected, loginError: undefined }));
    return reportOf(await poller.poll());
  };
  return {
    async members() {
      // Several tabs share one sample.
      polling ??= poll().finally(() => {
        polling = undefined;
      });
      return { ...(await polling), leases: poller?.leases, atMs: Date.now() };
    },

    async doctor() {
      const examination = await examine(context, await openObserver(context, context.connect), DOCTOR_MS);
      const page: unknown = pageJson(examination, findingsOf(context, examination));
      return page as { isHealthy: boolean; verdict: string; time: string; findings: Finding[]; notChecked: string[] };
    },
  };
}
