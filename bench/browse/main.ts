/** Times whole commands, in turns, and prints their medians. */
import path from "node:path";
import { connect, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { Member, must, ourBin, temporaryFolder } from "../../test/e2e/harness/processes.ts";

const KEYS = 1_000_000;
const FOLDERS = 20;
const PUTS_PER_TXN = 1_000;
const ROUNDS = { listing: 7, start: 101 };

const keyOf = (n: number): string => `/folder-${String(n % FOLDERS).padStart(2, "0")}/${String(n).padStart(7, "0")}`;
const print = (row: string, figure: string): void => console.log(`| ${row} | ${figure} |`);

/** Returns the median time of each command, in milliseconds. */
async function timeEach(rounds: number, commands: readonly (() => Promise<unknown>)[]): Promise<number[]> {
  const times = commands.map((): number[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [i, command] of commands.entries()) {
      const startMs = performance.now();
      await command();
      times[i]?.push(performance.now() - startMs);
    }
  }
  return times.map((each) => each.sort((a, b) => a - b)[rounds >> 1] ?? 0);
}

async function measureOn(name: string, bin: string, before?: string): Promise<void> {
  using folder = temporaryFolder("bench-browse");
  const flags = [`--max-txn-ops=${PUTS_PER_TXN}`];
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), bin, flags });
  const env = { ETCDCTL_ENDPOINTS: member.endpoint };
  const get = (from: string) => () => must("etcdctl", ["get", keyOf(0)], { env, bin: from });
  if (before) {
    const [nowMs = 0, beforeMs = 0] = await timeEach(ROUNDS.start, [get(ourBin), get(path.resolve(before))]);
    print("`get`: this build, the earlier build", `${nowMs.toFixed(1)} ms, ${beforeMs.toFixed(1)} ms`);
  }
  await using client = await connect({ endpoints: [member.endpoint] });
  for (let n = 0; n < KEYS; n += PUTS_PER_TXN) {
    const success = Array.from({ length: PUTS_PER_TXN }, (_, i) => putOp(keyOf(n + i), "value"));
    await client.call(KV.methods.txn, { success }, { timeoutMs: 60_000 });
  }
  const listing = (args: readonly string[], lines: number) => async () => {
    const output = await must("etcdctl", args, { env });
    if (output.trimEnd().split("\n").length !== lines) throw new Error(`${args.join(" ")} has printed:\n${output}`);
  };
  const count = () => must("etcdctl", ["get", "/", "--prefix", "--count-only", "-w", "fields"], { env });
  const commands = [get(ourBin), count, listing(["ls", "/"], FOLDERS), listing(["ls", "-l", "/"], FOLDERS + 1)];
  const [getMs = 0, countMs = 0, lsMs = 0, longMs = 0] = await timeEach(ROUNDS.listing, commands);
  const more = (ms: number): string => `${(ms - getMs).toFixed(0)} ms more than a \`get\` of ${getMs.toFixed(0)} ms`;
  print(`${name}: \`ls /\` over ${KEYS} keys in ${FOLDERS} folders`, more(lsMs));
  print(`${name}: the same with \`-l\``, more(longMs));
  print(`${name}: for comparison, one request that counts these keys`, more(countMs));
}

export async function measure({ peer, before }: { readonly peer?: string; readonly before?: string }): Promise<void> {
  await measureOn("this server", ourBin, before);
  if (peer) await measureOn("etcd", path.resolve(peer));
}
