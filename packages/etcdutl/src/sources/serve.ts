// Reads a file or a repository for the etcdctl that has started this process.
import { SUCCESS } from "@etcd-ts/cli";
import { offlineErrorText } from "@etcd-ts/server/storage";
import { type Channel, type Source, serveSource } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import { withSource } from "./open.ts";

/** A source that is still being opened when etcdctl has gone is not waited for. */
const CLOSING_MS_MAX = 2_000;

/** Serves until the channel is closed, and then closes the source. */
export async function serve(tool: Tool, channel: Channel): Promise<void> {
  let inUse: Promise<unknown> | undefined;
  await serveSource(
    channel,
    (selection, needs) =>
      new Promise<Source>((resolve, reject) => {
        const use = (source: Source): Promise<unknown> => {
          inUse = using;
          resolve(source);
          return channel.closed;
        };
        const using = withSource(tool, selection, needs, use).catch(reject);
      }),
    (error) => offlineErrorText(error),
  );
  await Promise.race([inUse, new Promise((resolve) => setTimeout(resolve, CLOSING_MS_MAX).unref())]);
}

export async function serveParent(tool: Tool): Promise<never> {
  // A terminal sends these to both processes. This one ends when etcdctl has.
  for (const name of ["SIGINT", "SIGHUP"] as const) process.on(name, () => {});
  await serve(tool, {
    send: (message) => void process.send?.(message, undefined, undefined, () => {}),
    onMessage: (listener) => void process.on("message", listener),
    closed: new Promise((resolve) => {
      process.once("disconnect", () => resolve("etcdctl has ended"));
      if (!process.connected) resolve("etcdctl has ended");
    }),
  });
  return process.exit(SUCCESS);
}
