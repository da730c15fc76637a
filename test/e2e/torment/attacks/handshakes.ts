/** TLS handshakes that are incomplete or damaged, and floods of silent connections. */
import { Duplex } from "node:stream";
import tls from "node:tls";
import { type Attack, type Attacker, endOf } from "../attacker.ts";
import { mutate } from "../mutation.ts";

const SOCKETS_PER_CASE = 50;

/** Performs a handshake in which `change` modifies the bytes sent to the member. */
async function handshake(attacker: Attacker, change: (bytes: Buffer, flight: number) => Buffer | undefined) {
  const socket = await attacker.dial(attacker.random.pick(attacker.target.ports.filter(({ isTls }) => isTls)));
  let flights = 0;
  const between = new Duplex({
    read() {},
    write(bytes: Buffer, _encoding, done) {
      const changed = change(bytes, flights++);
      if (changed) socket.write(changed);
      done();
    },
  });
  socket.on("data", (bytes: Buffer) => between.push(bytes));
  socket.on("close", () => between.push(null));
  const secure = tls.connect({ socket: between, rejectUnauthorized: false, ALPNProtocols: ["h2", "http/1.1"] });
  secure.on("error", () => {});
  await endOf(secure, 10 + attacker.random.below(50));
}

async function run(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const flightToChange = random.below(3);
  switch (random.below(3)) {
    case 0:
      // Stop sending from some flight on.
      return handshake(attacker, (bytes, flight) => (flight < flightToChange ? bytes : undefined));
    case 1:
      return handshake(attacker, (bytes, flight) => (flight === flightToChange ? mutate(random, bytes, 1) : bytes));
    default: {
      const sockets = await Promise.all(Array.from({ length: SOCKETS_PER_CASE }, () => attacker.dial(attacker.port())));
      await attacker.wait(50);
      for (const socket of sockets) if (random.below(2) === 0) socket.resetAndDestroy();
    }
  }
}

export const handshakes: Attack = {
  about: "half-open and damaged TLS handshakes, and connections that send nothing",
  cases: 400,
  parallel: 16,
  run,
};
