// The fields that the JSON results of a restore and of a recovery share. docs/reference/formats.md lists them.
import type { DataSummary } from "@etcd-ts/cli/operations";
import { lacksKubectl, withLooseApiServer } from "../../../hosts/api-server.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Finding } from "../../doctor/finding.ts";
import type { Restart } from "./dependents.ts";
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

export function checksJson(machines: readonly Machine[], restart: Restart, findings: readonly Finding[]) {
  return {
    apiServersUnknown: [...machines.filter(lacksKubectl), ...withLooseApiServer(machines)].map(
      ({ address }) => address,
    ),
    startFirst: restart.first.map(({ host, units }) => ({ host, units })),
    findings: findings.map(({ step, severity, member, text }) => ({ step, severity, member, text })),
  };
}
