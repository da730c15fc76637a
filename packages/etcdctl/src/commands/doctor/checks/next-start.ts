// Finds what does no harm while the members keep their connections, but does at the next start of one.
import { terminalText } from "@etcd-ts/cli";
import type { Finding } from "../finding.ts";
import type { Examination, Fitness, Issuer, MemberMeasurements } from "../measurements.ts";
import { serviceCommands } from "../service-commands.ts";
import { flagsOf } from "../../../members/etcd-flags.ts";

/** Returns the value of a flag that is in effect. etcd ignores its flags beside a configuration file. */
function flagOf(member: MemberMeasurements | undefined, name: string): string {
  const flags = new Map(flagsOf(member?.commandLine ?? []));
  return flags.get("config-file") ? "" : (flags.get(name) ?? "");
}

/** Turns the command that prints a certificate's dates into one that prints all of it. */
const inFull = (command: string): string => command.replace(/-subject -dates$/, "-text");

type Fault = Pick<Finding, "severity" | "text">;

function defectOf({ allowsServer, missingHost }: Fitness): string | undefined {
  if (!allowsServer) return "lacks the usage serverAuth";
  return missingHost === undefined ? undefined : `is not for ${terminalText(missingHost)}`;
}

function peerFault(fitness: Fitness, member: MemberMeasurements | undefined): Fault | undefined {
  const defect = defectOf(fitness);
  if (defect !== undefined) {
    const text = `the peer certificate ${defect}, so the other members cannot open a connection to it: issue it again before any member restarts`;
    return { severity: "problem", text };
  }

  if (fitness.allowsClient || flagOf(member, "peer-client-cert-file") !== "") return undefined;
  const text =
    "the peer certificate lacks the usage clientAuth. That is fine if the member's settings have a peer-client-cert-file, or the others " +
    "ask for no certificate, which cannot be seen from here. Otherwise it cannot join after a restart: issue it with serverAuth and clientAuth";
  return { severity: "notice", text };
}

function serverFault(fitness: Fitness, member: MemberMeasurements | undefined): Fault | undefined {
  const defect = defectOf(fitness);
  // A connection that has failed for this reason is a finding already.
  if (defect === undefined || member?.outage?.step === "tls") return undefined;
  const text = `the server certificate ${defect}, so a client that verifies it cannot use the member's client URL. Whether there is such a client cannot be seen from here`;
  return { severity: "notice", text };
}

/** Finds certificates whose usage or names do not fit. An only member has no use for its peer certificate. */
export const checkUnfitCertificates = ({ certificates, members }: Examination): readonly Finding[] =>
  certificates.flatMap(({ fitness, member: name, command }): Finding[] => {
    if (!fitness || (fitness.role === "peer" && members.length < 2)) return [];
    const member = members.find((each) => each.name === name);
    const fault = fitness.role === "peer" ? peerFault(fitness, member) : serverFault(fitness, member);
    if (!fault) return [];
    return [{ step: "certificate", member: name, source: "the certificate", next: inFull(command), ...fault }];
  });

/** A new CA often has the name of the old one. */
const isSameIssuer = (a: Issuer, b: Issuer): boolean =>
  a.name === b.name && (a.keyId === undefined || b.keyId === undefined || a.keyId === b.keyId);

/** Finds peer certificates of different CAs. No member tells which CAs it trusts. */
export function checkIssuers({ certificates }: Examination): readonly Finding[] {
  const groups: { readonly issuers: readonly Issuer[]; readonly names: string[]; readonly command: string }[] = [];
  for (const { fitness, member = "", command } of certificates) {
    if (fitness?.role !== "peer") continue;
    const group = groups.find(({ issuers }) => issuers.some((a) => fitness.issuers.some((b) => isSameIssuer(a, b))));
    if (group) group.names.push(member);
    else groups.push({ issuers: fitness.issuers, names: [member], command });
  }

  const [smallest, other] = groups.toSorted((a, b) => a.names.length - b.names.length);
  if (!smallest || !other) return [];
  const list = groups.map(({ issuers, names }) => `"${terminalText(issuers[0]?.name ?? "")}" for ${names.join(", ")}`);
  const text =
    `the peer certificates come from different CAs: ${list.join("; ")}. Whether each member trusts them all cannot be seen from here. ` +
    "etcd reads its peer-trusted-ca-file only when it starts, so a restarted member cannot join those that have not loaded its CA";
  return [
    { step: "certificate", severity: "notice", text, source: "the certificates", next: inFull(smallest.command) },
  ];
}

/** The command line is that of the last start, and the settings may have been corrected since. So this is a notice. */
export const checkForceFlag = (examination: Examination): readonly Finding[] =>
  examination.members
    .filter((member) => /^[1t]/i.test(flagOf(member, "force-new-cluster")))
    .map(({ name }) => ({
      step: "flags",
      severity: "notice",
      member: name,
      text: "it was started with --force-new-cluster. Whether its settings still have that flag cannot be seen from here. If so, delete it there: each start with it removes all other members",
      source: "/debug/vars: cmdline",
      next: serviceCommands(examination).settings,
      nextOn: name,
    }));
