/** Mutated HTTP/2 connections: calls of real methods with damaged, repeated, reordered and missing frames. */
import { clientFrames, fuzzConnection } from "../../../../packages/server/src/rpc/testing/fuzz.ts";
import { type Attack, type Attacker, endOf, Finding } from "../attacker.ts";
import { allMethods } from "../services.ts";

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const paths = allMethods.map(({ path }) => path);
const FRAMES_PER_CONNECTION = 100;

async function run(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const socket = await attacker.open(attacker.port("client", "peer"), "h2");
  const bytes = Buffer.concat([PREFACE, ...clientFrames(random, FRAMES_PER_CONNECTION, paths)]);
  for (let at = 0; at < bytes.length && !socket.destroyed;) {
    const end = at + 1 + random.below(random.below(3) === 0 ? 20 : 8_000);
    socket.write(bytes.subarray(at, end));
    at = end;
    if (random.below(4) === 0) await attacker.wait(3);
  }
  await endOf(socket, random.below(30));
}

export const http2: Attack = {
  about: "mutated HTTP/2 frames",
  cases: 600,
  parallel: 8,
  run,
};

export const http2InProcess: Attack = {
  about: "mutated HTTP/2 frames against the HTTP/2 implementation in this process, 3,000 connections per round",
  cases: 3_000,
  parallel: 1,
  run: ({ seed }) =>
    fuzzConnection(seed).catch((error: Error) => {
      throw new Finding(error.message);
    }),
};
