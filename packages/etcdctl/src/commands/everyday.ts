// The commands that scripts run in loops. Each of them is loaded without the others, which shortens the start.
import type { Command } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";

export const everyday: ReadonlyMap<string, () => Promise<Command<CommandContext>>> = new Map(
  Object.entries({
    alarm: async () => (await import("./alarm.ts")).alarm(),
    compaction: async () => (await import("./compaction.ts")).compaction(),
    del: async () => (await import("./del.ts")).del(),
    endpoint: async () => (await import("./endpoint.ts")).endpoint(),
    get: async () => (await import("./get.ts")).get(),
    lease: async () => (await import("./lease.ts")).lease(),
    member: async () => (await import("./member/index.ts")).member(),
    put: async () => (await import("./put.ts")).put(),
    txn: async () => (await import("./txn.ts")).txn(),
    version: async () => (await import("./version.ts")).version(),
  }),
);
