import { command } from "../../context.ts";
import { checkDatascale } from "./datascale.ts";
import { checkPerf } from "./perf.ts";

export const check = () =>
  command("check", "<subcommand>")
    .group("Cluster", 10)
    .summary("Check performance and memory usage")
    .examples("etcdctl check perf", "etcdctl check datascale --load=m")
    .subcommands(checkPerf(), checkDatascale());
