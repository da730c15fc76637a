// Decides what the standalone etcdctl does itself. Bun differs from Node in TLS, HTTP, signals and error texts, so it
// runs only short commands through the quick client. At the first thing that is unusual, the command line starts again
// on Node. Until then nothing may happen that would happen twice: output is held back, and no input is read.
import { type Io, type Output, SUCCESS } from "@etcd-ts/cli";
import { parseEndpoint, proxyOf } from "@etcd-ts/client/net";
import { hasSecretArguments } from "@etcd-ts/formats/secrets";
import { everyday } from "../commands/everyday.ts";
import { type ContextMaker, makeContext } from "../connect/make-context.ts";
import { namesPipe } from "../connect/pipes.ts";
import type { CallClient } from "../context.ts";
import { rootCommand } from "../root-command.ts";
import { runCli } from "../run.ts";

/** Commands that make at most one change, with their last call. The quick client hands over no call that took effect. */
const SHORT =
  /^etcdctl (?:get|put|del|version|endpoint \w+|(?:alarm|member) list|lease (?:grant|revoke|timetolive|list))$/;

/**
 * Runs a command line like `runCli`.
 * @param replace runs the same command line on Node instead of this process
 * @throws if the output cannot be written
 */
export async function runOrHandOver(
  real: Io,
  replace: () => void,
  contextOf: ContextMaker = makeContext,
): Promise<number> {
  if (!everyday.has(rootCommand().commandWord(real.argv) ?? "")) replace();
  // Only Node can remove a password from the process list.
  if (hasSecretArguments(real.argv)) replace();
  let held: (() => void)[] | undefined = [];
  let hasCalled = false;
  const handOver = (): void => held && replace();
  const release = (): void => {
    const writes = held ?? [];
    held = undefined;
    for (const write of writes) write();
  };
  const holding = (output: Output): Output =>
    overriding(output, {
      write(piece) {
        // A result is not held: it may be large, and comes in pages.
        if (hasCalled && output === real.out) release();
        if (held) held.push(() => output.write(piece));
        else output.write(piece);
      },
    });
  const afterHandOver =
    <Args extends unknown[], T>(read: (...args: Args) => T) =>
    (...args: Args): T => {
      handOver();
      return read(...args);
    };
  const { readAll, readLine, pieces, lines } = real.input;
  const input = overriding(real.input, {
    readAll: afterHandOver(readAll),
    readLine: afterHandOver(readLine),
    pieces: afterHandOver(pieces),
    lines: afterHandOver(lines),
  });
  const io: Io = { ...real, out: holding(real.out), err: holding(real.err), input, handOver };

  const code = await runCli(io, (command, ...rest) => {
    if (!SHORT.test(command.fullName)) handOver();
    const context = contextOf(command, ...rest);
    const prepare = (): void => {
      context.savedContext();
      if (context.flags.string("discovery-srv") !== "" || namesPipe(context) || context.kubeScope()) handOver();
    };
    return {
      ...context,
      endpoints() {
        prepare();
        return context.endpoints();
      },
      async connect(options) {
        prepare();
        const connected = await context.connect(options);
        const { client } = connected;
        if (client.endpoints.some((endpoint) => proxyOf(parseEndpoint(endpoint, false)))) handOver();
        const call: CallClient["call"] = (...args) => {
          hasCalled = true;
          return client.call(...args);
        };
        const dispose = () => client[Symbol.asyncDispose]();
        return { ...connected, client: { call, endpoints: client.endpoints, [Symbol.asyncDispose]: dispose } };
      },
    };
  });
  if (code !== SUCCESS && !hasCalled) handOver();
  release();
  return code;
}

/** Returns `object` with some members replaced. Spreading it would evaluate its getters. */
const overriding = <T extends object>(object: T, members: Partial<T>): T => Object.setPrototypeOf(members, object) as T;
