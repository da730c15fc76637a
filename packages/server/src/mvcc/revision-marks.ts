/**
 * A set of revisions in a fixed amount of memory. A block is 256 consecutive main revisions with the same sub revision,
 * and has one bit for each in its slot. The answer is exact unless several blocks share that slot.
 */
const BLOCK_BITS = 256;
const SLOTS = 2 ** 15;
/** The slots between two sub revisions. It is odd, so that the changes of a large transaction use all slots. */
const SUB_STRIDE = 257;
const UNUSED = -1;
const SHARED = -2;

const slotOf = (block: number, sub: number): number => (block + sub * SUB_STRIDE) & (SLOTS - 1);
const byteOf = (slot: number, main: number): number => (slot * BLOCK_BITS + (main & (BLOCK_BITS - 1))) >> 3;

export class RevisionMarks {
  readonly #bits = new Uint8Array((SLOTS * BLOCK_BITS) / 8);
  /** The owner of each slot. */
  readonly #blocks = new Float64Array(SLOTS).fill(UNUSED);
  readonly #subs = new Float64Array(SLOTS);

  add(main: number, sub: number): void {
    const block = Math.floor(main / BLOCK_BITS);
    const slot = slotOf(block, sub);
    this.#blocks[slot] = this.#blocks[slot] === UNUSED || this.#owns(slot, block, sub) ? block : SHARED;
    this.#subs[slot] = sub;
    const at = byteOf(slot, main);
    this.#bits[at] = (this.#bits[at] as number) | (1 << (main & 7));
  }

  has(main: number, sub: number): "yes" | "no" | "maybe" {
    const block = Math.floor(main / BLOCK_BITS);
    const slot = slotOf(block, sub);
    if (((this.#bits[byteOf(slot, main)] as number) & (1 << (main & 7))) === 0) return "no";
    if (this.#blocks[slot] === SHARED) return "maybe";
    return this.#owns(slot, block, sub) ? "yes" : "no";
  }

  #owns(slot: number, block: number, sub: number): boolean {
    return this.#blocks[slot] === block && this.#subs[slot] === sub;
  }
}
