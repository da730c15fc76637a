/** Floods of authentication requests with wrong passwords, whose callers disconnect or wait. */
import { AuthenticateRequest } from "@etcd-ts/client/wire";
import { framed } from "../../harness/raw-grpc.ts";
import { type Attack, type Attacker, endOf } from "../attacker.ts";

const LOGINS_PER_CASE = 100;
const WAIT_MS = 500;

async function run(attacker: Attacker): Promise<void> {
  const { random } = attacker;
  const session = await attacker.session(attacker.port("client", "peer"));
  const streams = Array.from({ length: LOGINS_PER_CASE }, (_, n) => {
    const stream = attacker.call(session, "/etcdserverpb.Auth/Authenticate", undefined);
    const name = random.pick(["root", "guest", "honest", `nobody${n}`]);
    stream.end(framed(AuthenticateRequest.encode({ name, password: `wrong${n}` })));
    return stream;
  });
  if (random.below(3) === 0) await endOf(streams[0] as (typeof streams)[number], WAIT_MS);
  else await attacker.wait(20);
}

export const logins: Attack = {
  about: "floods of logins with wrong passwords; most callers disconnect early",
  cases: 12,
  parallel: 4,
  run,
};
