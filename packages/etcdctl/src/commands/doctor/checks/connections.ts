import { hexId } from "@etcd-ts/cli";
import type { Examination, Outage } from "../measurements.ts";
import type { Finding } from "../finding.ts";

const ACTIVE_PEERS = "etcd_network_active_peers";

/** Finds members that do not answer, or have never started. */
export const checkConnections = ({ members }: Examination): readonly Finding[] =>
  members.flatMap(({ name, id, endpoint, outage }): Finding[] => {
    const finding = { step: "connection", severity: "problem", member: name } as const;
    if (endpoint === undefined) {
      const text = "added, but never started: start it with --initial-cluster-state existing, or remove it";
      return [{ ...finding, text, source: "member list", next: "etcdctl member list" }];
    }
    if (!outage) return [];
    // Behind a proxy or a firewall only some members may be reached from here.
    const isUnreachable = outage.step === "dns" || outage.step === "tcp";
    const peer = members.find(({ metrics }) => id && metrics?.last.value(ACTIVE_PEERS, { Remote: hexId(id) }));
    if (isUnreachable && peer) {
      const text = `unreachable from this machine, but ${peer.name} is connected to it: ${outage.step}: ${outage.problem}`;
      const next = `etcdctl member list  # does this machine reach ${endpoint}?`;
      return [{ ...finding, severity: "notice", text, source: `metrics page: ${ACTIVE_PEERS}`, next }];
    }
    const text = `no answer: ${outage.step}: ${outage.problem}; ${outage.advice}`;
    return [{ ...finding, text, source: `a request to ${endpoint}`, ...nextOf(outage.step, name, endpoint) }];
  });

function nextOf(step: Outage["step"], name: string, endpoint: string): Pick<Finding, "next" | "nextOn"> {
  const host = endpoint.replace(/^([a-z]+:\/\/)?([^/]*@)?/, "");
  if (step === "dns") return { next: `getent hosts ${host.replace(/:\d+$/, "")}` };
  if (step === "login") return { next: "etcdctl doctor --user root" };
  if (step === "tls") return { next: `curl -v https://${host}/health` };
  return { next: "systemctl status etcd", nextOn: name };
}
