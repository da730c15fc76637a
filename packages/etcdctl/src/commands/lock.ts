import { aborted, badArgs, ERROR, ExitError, flag, fromBytes, toBytes } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import { childErrorText } from "../failure/child-error.ts";
import { warnOfLoss } from "../failure/loss.ts";
import { command } from "../context.ts";

/** Exit code if the command was killed by a signal. */
const KILLED = 255;
const CONSEQUENCE = "Another process may have taken it.";

/** Holds the lock while a command runs, or until a signal. As in etcd's tool, the session's lease is left to expire. */
export const lock = () =>
  command("lock", "<lockname> [exec-command arg1 arg2 ...]")
    .prints("result")
    .group("Coordination", 2)
    .summary("Hold a named lock until a signal or while a command runs")
    .examples("etcdctl lock mylock", "etcdctl lock mylock -- sh -c 'echo $ETCD_LOCK_KEY'")
    .flags(flag.int("ttl", "release the lock this many seconds after the client is gone", { default: "10" }))
    .run(async (context, args) => {
      const [name, ...command] = args;
      if (name === undefined) throw badArgs("lock takes a lock name argument and an optional command to execute");
      const { flags, io } = context;
      const { Mutex, Session } = await import("@etcd-ts/client");
      await using connected = await context.connectFully();
      const { client, printer } = connected;
      const ttl = flags.number("ttl");
      const session = await Session.open(client, ttl > 0 ? { ttlSeconds: ttl } : {});
      const mutex = new Mutex(session, toBytes(name));
      // If the cluster is unavailable for a whole TTL, the lock is left to expire.
      const releaseMs = session.ttlSeconds * 1000;
      const signal = io.catchSignals();
      await mutex.lock({ signal }).catch((error: unknown) => {
        throw signal.aborted ? new ExitError(ERROR, "context canceled") : error;
      });
      const lostText = `the lock ${JSON.stringify(name)} was lost`;
      if (command.length > 0) {
        const env = {
          ETCD_LOCK_KEY: fromBytes(mutex.key ?? new Uint8Array(0)),
          ETCD_LOCK_REV: String(mutex.header?.revision ?? 0),
        };
        const stopWarning = warnOfLoss(io, mutex.signal, `${lostText} while the command ran. ${CONSEQUENCE}`);
        // As in etcd's tool, a signal is not passed on to the command; on a terminal Ctrl-C reaches both.
        const end = await io.run({ words: command, env }).finally(async () => {
          const deadlineMs = Date.now() + releaseMs;
          // A loss aborts the mutex's signal, and does not change the exit code.
          await mutex.confirm().catch(() => {});
          stopWarning();
          await mutex.unlock({ timeoutMs: Math.max(deadlineMs - Date.now(), releaseMs / 2) });
        });
        const problem = childErrorText(end);
        if (problem === undefined) return;
        throw new ExitError(end.kind === "exited" ? end.code : end.kind === "killed" ? KILLED : ERROR, problem);
      }
      const held = await client.call(KV.methods.range, { key: mutex.key ?? new Uint8Array(0) }, { signal });
      if (held.kvs.length === 0) throw new ExitError(ERROR, "lock lost on init");
      printer.print("get", held);
      const stopWarning = warnOfLoss(io, mutex.signal, `${lostText}. ${CONSEQUENCE}`, session);
      await Promise.race([session.lost, aborted(signal)]);
      stopWarning();
      if (!signal.aborted) throw new ExitError(ERROR, "session expired");
      await mutex.unlock({ timeoutMs: releaseMs });
    });
