// The save that a refusal proposes.
import { shellCommand, withVariables } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";

/** Returns the user's command with one endpoint. It writes a file in place of a pipe, so that it runs as it is. */
export function saveCommand(context: CommandContext, given: Readonly<Record<"endpoint" | "file", string>>): string {
  const { flags, io } = context;
  const endpoint = context.endpointFor(given.endpoint.trim());
  const [program = "", ...words] = programWords(context).filter((word) => !/^--(endpoints|discovery-srv)=/.test(word));
  // A flag cannot override its variable.
  const variables = {
    ...(io.env["ETCDCTL_DISCOVERY_SRV"] && { ETCDCTL_DISCOVERY_SRV: "" }),
    ...(io.env["ETCDCTL_ENDPOINTS"] && { ETCDCTL_ENDPOINTS: endpoint }),
  };
  if (!io.env["ETCDCTL_ENDPOINTS"]) words.push(`--endpoints=${endpoint}`);

  const compression = flags.bool("compress") ? ["--compress"] : [];
  const store = flags.isTyped("s3-endpoint") ? [`--s3-endpoint=${flags.string("s3-endpoint")}`] : [];
  const file = given.file === "-" ? `rescue.db${flags.bool("compress") ? ".gz" : ""}` : given.file;
  const rest = ["snapshot", "save", ...compression, ...store, file];
  return withVariables(variables, shellCommand([program, ...words, ...rest]));
}
