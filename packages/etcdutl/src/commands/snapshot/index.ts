import { command } from "../../context.ts";
import { snapshotRestore } from "./restore/command.ts";
import { snapshotSave } from "./save.ts";
import { snapshotStatus } from "./status.ts";

export const snapshot = () =>
  command("snapshot")
    .group("Snapshots and backups", 1)
    .summary("Restore and check snapshots")
    .subcommands(snapshotRestore(), snapshotSave(), snapshotStatus());
