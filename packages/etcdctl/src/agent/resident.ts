// The process that answers the calls of one cluster command on a host, over one SSH session. It runs etcdctl's command
// lines itself, passes etcdutl's on to a process of that tool, and starts any other program.
import { answerCalls, type Call, ERROR, type Io, runInProcess, SUCCESS, wholeLines } from "@etcd-ts/cli";
import { EtcdutlChannel } from "../hosts/channel.ts";
import { execute, type Result } from "../hosts/execute.ts";
import { type Launcher, shell } from "../hosts/network.ts";
import { Programs } from "./progress.ts";

/** sshd may take hours to notice a lost connection. The caller sends a heartbeat every few seconds. */
const SILENCE_MS = 120_000;

async function* untilSilent(pieces: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const iterator = pieces[Symbol.asyncIterator]();
  for (;;) {
    const next = Promise.withResolvers<IteratorResult<Uint8Array> | undefined>();
    const timer = setTimeout(() => next.resolve(undefined), SILENCE_MS);
    iterator.next().then(next.resolve, () => next.resolve(undefined));
    const result = await next.promise;
    clearTimeout(timer);
    if (!result || result.done) return;
    yield result.value;
  }
}

/** The arguments are the first words of etcdutl's commands. */
export async function runResident(io: Io, runCli: (io: Io) => Promise<number>): Promise<number> {
  const etcdutlWords = io.argv.slice(1);
  const programs = new Programs();
  // The shell reports a missing program as it does in a session.
  const launch: Launcher = (words, options) =>
    execute(shell('exec "$@"', ...words), { ...options, onSpawn: programs.add });
  const etcdutl = new EtcdutlChannel(launch, etcdutlWords);
  const failure = await etcdutl.start();
  if (failure) {
    io.err.write(failure.stderr);
    return ERROR;
  }

  // Uploaded tools run with variables such as LD_LIBRARY_PATH, which are not meant for the host's programs.
  const isOfTools = (name: string): boolean => etcdutlWords.some((word) => word.startsWith(`${name}=`));
  const env = Object.fromEntries(Object.entries(io.env).filter(([name]) => !isOfTools(name)));
  let ownCalls = 0;
  const answer = (call: Call): Promise<Result> => {
    if (call.tool === "etcdutl") return etcdutl.run(call);
    if (call.tool !== "etcdctl") return launch(call.words, { input: [call.input], env });
    ownCalls++;
    return runInProcess(io, call, runCli).finally(() => ownCalls--);
  };
  const isWorking = (): boolean => programs.haveWorked() || (ownCalls > 0 && !programs.mayHangElsewhere());
  await answerCalls(io, wholeLines(untilSilent(io.input.pieces())), answer, isWorking);
  etcdutl.end();
  return SUCCESS;
}
