// Generates docs/reference/flags.md from the table of flags; a test compares the two, and UPDATE_GOLDEN=1 makes it
// rewrite the page.
import { featureGates } from "./feature-gates.ts";
import { envName, type FlagSpec, flagsAndAliases } from "./flags.ts";

const INTRODUCTION = `# Flags of etcd

Every flag of etcd 3.5 to 3.7 can be set on the command line, by an environment variable or in a configuration file, with etcd's precedence,
checks and messages.

- With \`--config-file\` (YAML or JSON), all other flags and variables are ignored. It is an error to set both a flag and its variable.
- Defaults are the same as in etcd 3.5, except for those that [compatibility](compatibility.md) lists. It is an error to set a flag both with and without \`experimental-\`.
- In a config file, a duration is a number of nanoseconds, a list of URLs is one comma-separated string, and any other list is a YAML list.
- A config file is read as etcd reads it: YAML 1.1 (\`yes\` and \`no\`, \`1_000\`, \`010\` as octal, \`<<\`), keys in any case, UTF-8 or
  UTF-16 with a byte order mark, and only its first document. \`<<\` overrides the keys above it, so write it first. Unknown and overridden keys get a warning.
- A misplaced key stops the start if it would restrict access in its right place, as \`client-cert-auth: true\` at the top level would. The error says where it belongs.
  This covers client certificates, CA files, allowed names, revocation lists, cipher suites, the minimum TLS version, listen URLs with TLS, \`cors\`, \`host-whitelist\`, \`enable-grpc-gateway\` and \`auth-token-ttl\`.
- "no effect": the server checks the value, but the flag changes nothing. The server logs a line if the flag is set.
- "refused": the server does not start with this flag, because the feature is not implemented.
`;

const GATES = `## Feature gates

\`--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true\` sets gates. Alpha gates are off by default, beta gates on.
\`AllAlpha\` and \`AllBeta\` apply to the gates that are not set otherwise. It is an error to set both a gate and its flag.
The last two gates are those of 3.7: they take effect while the member [acts as 3.7](../server/moving.md#choose-the-etcd-version).

| gate | stage | description |
|---|---|---|
${featureGates.map(({ name, stage, flag, help }) => `| \`${name}\` | ${stage} | ${help ?? `Same as --${flag}.`} |`).join("\n")}
`;

const PROXIES = `## Proxies

\`etcd gateway start --help\` and \`etcd grpc-proxy start --help\` list the flags of the proxies. They have the names and defaults of etcd
3.5. The gRPC proxy refuses to start with \`--experimental-leasing-prefix\`. These gRPC proxy features are untested:
\`--discovery-srv\` with real DNS records, \`--endpoints-auto-sync-interval\` with changing members, and revoked certificates.
`;

/** Flags that are accepted, but with which a new member refuses to start. */
const REFUSED: Readonly<Record<string, string>> = {
  discovery: "refused for a member without data: there is no client for the v2 discovery service",
  proxy: "`on` and `readonly` are refused for a member without data: there is no v2 proxy",
};

/** Text of the "type" column, where it differs from the flag's kind. */
const typeNames: Partial<Record<FlagSpec["kind"], string>> = {
  string: "text",
  int64: "int",
  urls: "URLs",
  cors: "URLs",
  strings: "list",
  uniqueStrings: "list",
  gates: "text",
};

function cell(text: string): string {
  return text.replaceAll("|", "\\|").replaceAll("<", "&lt;");
}

function fileKeyOf({ name, fileKey }: FlagSpec): string {
  if (fileKey === null) return "none";
  return fileKey === undefined || fileKey === name ? "same" : `\`${fileKey}\``;
}

function stateOf(spec: FlagSpec): string {
  const refused = REFUSED[spec.name];
  if (refused !== undefined) return refused;
  return spec.withoutEffect === undefined ? "works" : `no effect: ${spec.withoutEffect}`;
}

export function flagDocsText(): string {
  const shown = flagsAndAliases.filter(({ kind }) => kind !== "ignored");
  const lines = [INTRODUCTION];
  for (const section of new Set(shown.map((spec) => spec.section))) {
    lines.push(`## ${section}`, "");
    lines.push(
      "| flag | type | default | environment variable | config file key | status | description |",
      "|---|---|---|---|---|---|---|",
    );
    for (const spec of shown) {
      if (spec.section !== section) continue;
      const cells = [
        `\`--${spec.name}\``,
        spec.choices ? spec.choices.map((choice) => `\`${choice}\``).join(", ") : (typeNames[spec.kind] ?? spec.kind),
        spec.default === "" ? "" : `\`${spec.default}\``,
        `\`${envName(spec.name)}\``,
        fileKeyOf(spec),
        stateOf(spec),
        spec.help,
      ];
      lines.push(`| ${cells.map(cell).join(" | ")} |`);
    }
    lines.push("");
  }
  lines.push(GATES);
  const ignored = flagsAndAliases.filter(({ kind }) => kind === "ignored").map(({ name }) => `\`${name}\``);
  lines.push("## Obsolete flags", "", `These flags are accepted and ignored, as in etcd: ${ignored.join(", ")}.`, "");
  lines.push(PROXIES);
  return lines.join("\n");
}
