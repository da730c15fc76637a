// The JSON result of a restore, most of which a recovery shares. docs/reference/formats.md lists them.
import type { DataSummary } from "@etcd-ts/cli/operations";
import { lacksKubectl, withLooseApiServer } from "../../../hosts/api-server.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Finding } from "../../doctor/finding.ts";
import type { Restart } from "../job/dependents.ts";
import type { Preview } from "./plan.ts";

const summary = ({ revision, currentKeys }: DataSummary) => ({ revision, currentKeys });

export function dataJson({
  plan,
  isResumed,
  clients,
  secrets,
}: Pick<Preview, "plan" | "isResumed" | "clients" | "secrets">) {
  return {
    restored: plan.anyMachine.restored,
    isResumed,
    snapshotData: summary(plan.snapshotData),
    oldData: plan.oldData && summary(plan.oldData),
    hasUncheckedSecrets: secrets.unchecked !== undefined,
    patroniElsewhere: clients.elsewhere.map(({ scope, name }) => ({ scope, name })),
  };
}

/** @param kept the directories with the old data, by member */
export function restoreJson(previewed: Preview, kept?: ReadonlyMap<string, string | undefined>) {
  const { targets, clients } = previewed;
  return {
    ...dataJson(previewed),
    hosts: targets.map(({ machine, name, state }, i) => ({
      host: machine.address,
      member: name,
      dataDir: machine.dataDir,
      unit: machine.runner.unit.name,
      stateBefore: state,
      keptDir: kept?.get(name),
      restartedUnits: clients.hosts[i]?.restarted,
      stoppedUnits: clients.hosts[i]?.held,
    })),
  };
}

export function checksJson(machines: readonly Machine[], restart: Restart, findings: readonly Finding[]) {
  return {
    apiServersUnknown: [...machines.filter(lacksKubectl), ...withLooseApiServer(machines)].map(
      ({ address }) => address,
    ),
    startFirst: restart.first.map(({ host, units }) => ({ host, units })),
    findings: findings.map(({ step, severity, member, text }) => ({ step, severity, member, text })),
  };
}
