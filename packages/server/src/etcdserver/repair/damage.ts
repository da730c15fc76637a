/**
 * State of a running member whose database is damaged. From the first damaged row on, it refuses clients' writes and
 * reports the damage. If an entry needs a damaged row, it halts: it applies nothing more, and fails all reads. As soon
 * as other members can give it their state, it stops, so that its next start repairs the database (repair.ts).
 */
import { hexId } from "../../lib/bytes.ts";
import type { DamageError } from "../../lib/damage.ts";
import { quorumOf } from "../../lib/quorum.ts";
import { deferred, orAborted } from "../../lib/wait.ts";
import type { Cluster } from "../../membership/index.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Environment } from "../environment.ts";
import type { LocalRaft } from "../consensus/local-raft.ts";

/** The member has stopped because of damage that its next start repairs. */
export class RepairNeededError extends Error {
  override readonly name = "RepairNeededError";
  readonly damage: DamageError;

  constructor(damage: DamageError) {
    super(`the database is damaged, and the next start repairs it: ${damage.detail}`);
    this.damage = damage;
  }
}

/** Returns how to repair a member without peers. `etcdctl doctor` takes the command from the backticks. */
export const adviceWithoutPeers = (hasWholeLog: boolean): string =>
  hasWholeLog
    ? "to rebuild it from the log, stop the member, run `mv member/snap/db.lmdb member/snap/db.lmdb.damaged` in its " +
      "data directory, and start it again"
    : "to replace it, stop the member and run `etcdutl snapshot restore SNAPSHOT --data-dir NEW_DIR`; " +
      "`etcdutl verify` shows what is lost, and a restart is enough if that is only the index";

interface DamageDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly cluster: Cluster;
  readonly leadership: Pick<Leadership, "connectedVoters" | "leaderId">;
  readonly storage: LocalRaft["storage"];
}

export class Damage {
  readonly #deps: DamageDeps;
  readonly #first = deferred<DamageError>();
  /** The first damage that was found. */
  found: DamageError | undefined;
  isHalted = false;

  constructor(deps: DamageDeps) {
    this.#deps = deps;
  }

  /** Text for `/health` and Status; undefined without damage. It names no key. */
  get text(): string | undefined {
    return this.found && `${this.found.message}; ${this.#advice()}`;
  }

  #advice(): string {
    const { cluster, storage } = this.#deps;
    if (!this.#hasPeers()) return adviceWithoutPeers(storage.snapshot().metadata.index === 0);
    return (
      "it repairs itself as soon as it reaches a leader; " +
      `otherwise run \`etcdctl member replace ${hexId(cluster.localId)}\``
    );
  }

  #hasPeers(): boolean {
    const { cluster } = this.#deps;
    return cluster.votingMembers().some(({ id }) => id !== cluster.localId);
  }

  report(damage: DamageError): void {
    if (this.found) return;
    this.found = damage;
    this.#deps.env.logger.error("found damage in the database", { damage: damage.detail, repair: this.#advice() });
    this.#first.resolve(damage);
  }

  halt(damage: DamageError): void {
    this.report(damage);
    this.isHalted = true;
    this.#deps.env.logger.error("stopped applying entries because of damage in the database", {
      damage: damage.detail,
    });
  }

  /** Resolves when there is damage, and a leader with a quorum to repair it from. */
  async untilRepairable(stop: AbortSignal): Promise<DamageError> {
    const { cluster, env, leadership } = this.#deps;
    const damage = await orAborted(this.#first.promise, stop);
    for (;;) {
      await env.clock.sleep(env.config.tickMs, stop);
      const hasQuorum = leadership.connectedVoters(env.clock.monotonicMs()) >= quorumOf(cluster.votingMembers().length);
      if (this.#hasPeers() && hasQuorum && leadership.leaderId !== 0n) return damage;
    }
  }
}
