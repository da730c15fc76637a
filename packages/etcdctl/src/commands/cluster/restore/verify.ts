// Only the running cluster shows that a restore has worked.
import { commandLine, type Report, sentence, table, warning } from "@etcd-ts/cli";
import type { AnyMachinePlan } from "@etcd-ts/cli/operations";
import {
  awaitApiServer,
  hasApiServer,
  lacksKubectl,
  markControlPlane,
  withLooseApiServer,
} from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { answerOf, linesOf } from "../../../hosts/execute.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError, onAll } from "../../../hosts/steps.ts";
import type { restoreVerdict } from "../../doctor/checks/restored-data.ts";
import type { Finding } from "../../doctor/finding.ts";
import type { Dependents } from "../job/dependents.ts";
import { awaitUnits } from "../common/stop-start.ts";
import { deletionsOf, type Secrets } from "./encryption.ts";
import { requireLogin } from "../common/members.ts";

const MEMBERS_WAIT_MS = 120_000;
/** A member stores its client URLs when it has joined a quorum. */
const PUBLISH_WAIT_MS = 30_000;
const API_WAIT_MS = 300_000;
const UNITS_WAIT_MS = 10_000;

interface DoctorAnswer {
  readonly restoreVerdict: ReturnType<typeof restoreVerdict>;
  readonly findings: readonly Finding[];
  /** Without an ID, it is an endpoint that no member has. Without a version, it has not told its status. */
  readonly members: readonly { readonly name: string; readonly id?: string; readonly version?: string }[];
  /** Set if the answers do not come from one cluster. */
  readonly clusters?: readonly unknown[];
}

/** The endpoints may still list a lost host, for which `doctor` would wait for ever. */
function areRestored({ restoreVerdict, members, clusters }: DoctorAnswer, names: readonly string[]): boolean {
  if (restoreVerdict !== "not known yet") return restoreVerdict === "restored";
  const known = members.filter(({ id, version }) => id !== undefined || version !== undefined);
  const serves = (name: string): boolean => known.some((each) => each.name === name && each.version !== undefined);
  return clusters === undefined && known.length === names.length && names.every(serves);
}

/** Warns before the question if the final check is likely to fail for a reason other than the restore. */
export const reachReport = (access: ClusterAccess, machines: readonly Machine[]): Report =>
  !access.hasRoute &&
  machines.every(({ data }) => data.isRunning) &&
  warning(
    "the members are running, but none answers at those endpoints, so the final check may fail. Check the endpoints, certificates and login.",
  );

/** Returns the other findings of `doctor`. @throws HostError unless all members serve the restored data */
export async function awaitMembers(
  session: Session,
  access: ClusterAccess,
  { restored, members }: Pick<AnyMachinePlan, "restored" | "members">,
): Promise<readonly Finding[]> {
  // The restored members may have other URLs, or be the first that answer at all.
  const findWay = async (): Promise<boolean> => {
    const isPublished = await access.readEndpoints();
    if (isPublished) await access.chooseRoute();
    return isPublished;
  };
  if (!access.hasRoute || !access.isOnGivenEndpoints)
    await session.wait(findWay, (isFound) => !isFound && "the members to form a quorum", {
      timeoutMs: PUBLISH_WAIT_MS,
    });

  const doctor = ["doctor", `--restored=${restored}`, "--interval=1s"];
  const ask = async (): Promise<DoctorAnswer | undefined> => {
    const answer = answerOf<DoctorAnswer>(await access.run(...doctor, "--write-out=json"));
    // No wait helps against a refused login.
    if (access.earlierView?.isLoginRefused && !(answer && areRestored(answer, members)))
      requireLogin(await access.view());
    return answer;
  };
  const awaited = (each: DoctorAnswer | undefined) =>
    each?.restoreVerdict === "not known yet" && !areRestored(each, members) && "the members to serve";
  const answer = await session.wait(ask, awaited, { timeoutMs: MEMBERS_WAIT_MS });
  if (answer && areRestored(answer, members)) return answer.findings.filter(({ step }) => step !== "restore");

  const page = await access.run(...doctor, "--write-out=simple");
  throw new HostError(
    "the check has not shown that all members serve the restored data",
    table(linesOf(page.stdout)),
    errorsOf(page),
  );
}

/** The clients are loading their caches, so the speed of the members says little. */
export function findingsReport(findings: readonly Finding[], access: ClusterAccess): Report {
  const firsts = findings.filter((finding) => finding === findings.find(({ step }) => step === finding.step));
  return (
    firsts.length > 0 && [
      sentence(`doctor has other findings. When the clients have reconnected, run it ${access.laterLocation}:`),
      commandLine(access.text("doctor")),
      firsts.map(({ step, member, text }) =>
        sentence(`${step}${member ? ` (${member})` : ""}: ${text.split("\n")[0]}`, { lead: "- " }),
      ),
    ]
  );
}

/** @throws HostError unless all API servers become ready */
export async function requireKubernetes(
  session: Session,
  machines: readonly Machine[],
  secrets: Secrets,
  access: ClusterAccess,
): Promise<void> {
  if (secrets.unreadable.length > 0) {
    throw new HostError(
      "the API servers cannot become ready while etcd has objects that they cannot read",
      sentence(`Add their key to the encryption configuration, or delete them for good, ${access.laterLocation}:`),
      deletionsOf(secrets, access.text),
    );
  }

  const nodes = machines.filter((machine) => hasApiServer(machine) && !lacksKubectl(machine));
  await onAll(nodes, async (node) => {
    await awaitApiServer(session, node, API_WAIT_MS);
    session.say(sentence(`The API server on ${node.address} is ready.`));
    session.say(await markControlPlane(session, node));
  });
}

export function verdictReport(machines: readonly Machine[]): Report {
  const unasked = machines.filter(lacksKubectl).map(({ address }) => address);
  if (unasked.length > 0) {
    return sentence(
      `The cluster is restored. Without kubectl, the readiness of the API servers on ${unasked.join(", ")} is unknown. ` +
        "If a node has joined since the snapshot, run `kubeadm init phase mark-control-plane` there. " +
        "Restart any other clients that log in or watch keys.",
    );
  }
  const loose = withLooseApiServer(machines).map(({ address }) => address);
  if (loose.length > 0) {
    return sentence(
      `The cluster is restored. The API servers on ${loose.join(", ")} were not restarted, and their readiness is unknown. ` +
        "Restart them, the rest of the control plane, and any other clients that log in or watch keys.",
    );
  }
  return sentence(
    machines.some(hasApiServer)
      ? "The cluster is restored, and its API servers are ready. Restart any other clients that log in or watch keys."
      : "The cluster is restored. Restart the clients that log in or watch keys.",
  );
}

/** Returns a warning for each host on which a unit has not come back. */
export function checkUnits(session: Session, hosts: readonly Dependents[]): Promise<Report> {
  return onAll(hosts, async ({ machine, restarted }) => {
    const inactive = await awaitUnits(session, machine, restarted, UNITS_WAIT_MS);
    return inactive.length > 0 && warning(`started on ${machine.address}, but not active yet: ${inactive.join(", ")}`);
  });
}
