/**
 * Request IDs: the low 16 bits of the member ID, 40 bits of start time in milliseconds, and an 8-bit counter that
 * overflows into the time. Unique within the cluster and across restarts, as long as there are fewer than 256 requests
 * per millisecond on average; see etcd's `pkg/idutil`.
 *
 * Inside the member, the low 48 bits identify a request, because they fit into a number.
 */

const NUMBER_BITS = 48n;
const NUMBER_MASK = (1n << NUMBER_BITS) - 1n;
/** Request numbers wrap around to 0 here. */
export const NUMBER_END = 2 ** 48;

/** Returns whether a member may have created this ID. */
export const isRequestOf = (memberId: bigint, id: bigint): boolean => id >> NUMBER_BITS === (memberId & 0xffffn);

export class RequestIds {
  readonly #prefix: bigint;
  #number: number;

  constructor(memberId: bigint, startMs: number) {
    this.#prefix = (memberId & 0xffffn) << NUMBER_BITS;
    this.#number = (startMs % 2 ** 40) * 256;
  }

  /** Returns the number of the next request. */
  next(): number {
    this.#number = this.#number + 1 === NUMBER_END ? 0 : this.#number + 1;
    return this.#number;
  }

  /** Returns the full ID for the log. */
  idOf(requestNumber: number): bigint {
    return this.#prefix | BigInt(requestNumber);
  }

  /** Returns the request number of an ID created by this member; undefined for other members' IDs. */
  numberOf(id: bigint): number | undefined {
    return (id >> NUMBER_BITS) << NUMBER_BITS === this.#prefix ? Number(id & NUMBER_MASK) : undefined;
  }

  /** Returns a new lease ID, which is always positive. */
  leaseId(): bigint {
    for (;;) {
      const id = BigInt.asUintN(63, this.idOf(this.next()));
      if (id !== 0n) return id;
    }
  }
}
