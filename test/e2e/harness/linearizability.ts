/**
 * Checks whether a history of concurrent operations is linearizable: Wing and Gong's search with Lowe's cache of
 * visited states. Clients record the call time, the return time and the answer of each operation. The search looks for
 * an order that is consistent with all answers and with real time: an operation that ended before another one started
 * comes first.
 *
 * ```
 *   call ----- return          takes effect at any moment in between
 *   call ------------------->  no answer: takes effect at any time after the call, or never
 * ```
 *
 * The model is etcd's: a key-value store with one revision counter, where an operation is a transaction of conditions,
 * reads, puts and deletions. Answers contain the revision, so most steps of the search have only one possibility. The
 * search branches only at unanswered operations whose revision {@link settleUnanswered} did not find in a watch's
 * history.
 */

export interface StoredValue {
  readonly value: string;
  readonly modRevision: number;
}

export type Step =
  | { readonly kind: "get"; readonly key: string }
  | { readonly kind: "put"; readonly key: string; readonly value: string }
  | { readonly kind: "delete"; readonly key: string };

/**
 * A transaction: runs `steps` if all conditions hold, else `otherwise`. A condition with modRevision 0 requires that
 * the key is absent.
 */
export interface Input {
  readonly conditions: readonly { readonly key: string; readonly modRevision: number }[];
  readonly steps: readonly Step[];
  readonly otherwise: readonly Step[];
}

/** Result of one step: the value found by a get, nothing for a put, the number of keys for a deletion. */
export type StepResult =
  | { readonly kind: "got"; readonly found: StoredValue | undefined }
  | { readonly kind: "put" }
  | { readonly kind: "deleted"; readonly count: number };

export interface Answer {
  readonly revision: number;
  readonly succeeded: boolean;
  readonly results: readonly StepResult[];
}

export interface Operation {
  readonly client: number;
  readonly callMs: number;
  /** Infinity if there was no answer. */
  readonly returnMs: number;
  readonly input: Input;
  /** Undefined if there was no answer. */
  readonly answer: Answer | undefined;
  /** The revision of an unanswered write, if it is known from another source. */
  readonly knownRevision?: number | undefined;
}

/** The store's state; immutable, so that the search can backtrack. */
interface State {
  readonly revision: number;
  readonly keys: ReadonlyMap<string, StoredValue>;
}

const isAnswered = ({ answer }: Operation): boolean => answer !== undefined;
const isWrite = (step: Step): boolean => step.kind !== "get";

/** Returns the state and the answer after the operation. */
function perform(state: State, input: Input): { readonly next: State; readonly answer: Answer } {
  const succeeded = input.conditions.every(
    ({ key, modRevision }) => (state.keys.get(key)?.modRevision ?? 0) === modRevision,
  );
  const steps = succeeded ? input.steps : input.otherwise;
  const results: StepResult[] = [];
  let keys = state.keys as Map<string, StoredValue>;
  const revision = state.revision + 1;
  const change = (): Map<string, StoredValue> => {
    if (keys === state.keys) keys = new Map(keys);
    return keys;
  };
  for (const step of steps) {
    switch (step.kind) {
      case "get":
        results.push({ kind: "got", found: keys.get(step.key) });
        break;
      case "put":
        change().set(step.key, { value: step.value, modRevision: revision });
        results.push({ kind: "put" });
        break;
      case "delete":
        results.push({ kind: "deleted", count: keys.has(step.key) ? 1 : 0 });
        if (keys.has(step.key)) change().delete(step.key);
    }
  }
  const next = keys === state.keys ? state : { revision, keys };
  return { next, answer: { revision: next.revision, succeeded, results } };
}

function isSameResult(a: StepResult, b: StepResult): boolean {
  if (a.kind === "got" && b.kind === "got") {
    return a.found?.value === b.found?.value && a.found?.modRevision === b.found?.modRevision;
  }
  if (a.kind === "deleted" && b.kind === "deleted") return a.count === b.count;
  return a.kind === b.kind;
}

function agrees(operation: Operation, answer: Answer, isChange: boolean): boolean {
  const recorded = operation.answer;
  // An unanswered operation without effect is the same as one that never happened; skip it to reduce branching.
  if (!recorded) return isChange && (operation.knownRevision ?? answer.revision) === answer.revision;
  return (
    recorded.revision === answer.revision &&
    recorded.succeeded === answer.succeeded &&
    recorded.results.length === answer.results.length &&
    recorded.results.every((result, i) => isSameResult(result, answer.results[i] as StepResult))
  );
}

/** A linked list of calls and returns in time order; the search removes operations and inserts them again. */
interface Mark {
  readonly operation: number;
  readonly isCall: boolean;
  partner: Mark | undefined;
  before: Mark | undefined;
  after: Mark | undefined;
}

function chain(operations: readonly Operation[]): Mark {
  const times: { atMs: number; operation: number; isCall: boolean }[] = [];
  operations.forEach(({ callMs, returnMs }, operation) => {
    times.push({ atMs: callMs, operation, isCall: true }, { atMs: returnMs, operation, isCall: false });
  });
  // At equal times calls come first, because the operations may have been concurrent.
  times.sort((a, b) => (a.atMs === b.atMs ? Number(b.isCall) - Number(a.isCall) : a.atMs < b.atMs ? -1 : 1));
  const head: Mark = { operation: -1, isCall: false, partner: undefined, before: undefined, after: undefined };
  const calls = new Map<number, Mark>();
  let last = head;
  for (const { operation, isCall } of times) {
    const mark: Mark = { operation, isCall, partner: undefined, before: last, after: undefined };
    last.after = mark;
    last = mark;
    if (isCall) {
      calls.set(operation, mark);
    } else {
      const call = calls.get(operation) as Mark;
      call.partner = mark;
      mark.partner = call;
    }
  }
  return head;
}

function unlink(mark: Mark): void {
  if (mark.before) mark.before.after = mark.after;
  if (mark.after) mark.after.before = mark.before;
}

function relink(mark: Mark): void {
  if (mark.before) mark.before.after = mark;
  if (mark.after) mark.after.before = mark;
}

export type Verdict =
  | { readonly kind: "linearizable"; readonly steps: number }
  /** `operation` is the first one that fits nowhere in the longest valid order found. */
  | { readonly kind: "violated"; readonly placed: number; readonly operation: Operation; readonly reason: string }
  | { readonly kind: "undecided"; readonly steps: number };

export interface CheckOptions {
  /** Maximum number of search steps. */
  readonly stepsMax?: number | undefined;
  readonly initial?: { readonly revision: number } | undefined;
}

const STEPS_MAX = 20_000_000;

export function checkLinearizable(operations: readonly Operation[], options: CheckOptions = {}): Verdict {
  const { stepsMax = STEPS_MAX } = options;
  const head = chain(operations);
  let state: State = { revision: options.initial?.revision ?? 1, keys: new Map() };
  const hash = new SetHash(operations.length);
  const seen = new Map<string, State[]>();
  const stack: { readonly mark: Mark; readonly state: State }[] = [];
  let steps = 0;
  let best = { placed: -1, mark: undefined as Mark | undefined, state };
  let at = head.after;
  // Unanswered operations that remain at the end may never have happened.
  let open = operations.filter(isAnswered).length;
  while (open > 0) {
    if (++steps > stepsMax) return { kind: "undecided", steps };
    if (at?.isCall) {
      const operation = operations[at.operation] as Operation;
      const { next, answer } = perform(state, operation.input);
      if (agrees(operation, answer, next !== state)) {
        hash.toggle(at.operation);
        const isNew = remember(seen, hash.key(), next);
        if (isNew) {
          stack.push({ mark: at, state });
          state = next;
          if (isAnswered(operation)) open--;
          unlink(at);
          if (at.partner) unlink(at.partner);
          at = head.after;
          continue;
        }
        hash.toggle(at.operation);
      }
      at = at.after;
      continue;
    }
    // The search reached the return of an operation not yet placed. No later operation may precede it, so backtrack.
    if (stack.length > best.placed) best = { placed: stack.length, mark: at, state };
    const last = stack.pop();
    if (!last) {
      const operation = operations[best.mark?.operation ?? 0] as Operation;
      return { kind: "violated", placed: best.placed, operation, reason: explain(best.state, operation) };
    }
    const { mark } = last;
    state = last.state;
    hash.toggle(mark.operation);
    if (isAnswered(operations[mark.operation] as Operation)) open++;
    if (mark.partner) relink(mark.partner);
    relink(mark);
    at = mark.after;
  }
  return { kind: "linearizable", steps };
}

function explain(state: State, { input, answer, client }: Operation): string {
  const { answer: wanted } = perform(state, input);
  return `client ${client}: ${JSON.stringify(input)} returned ${JSON.stringify(answer)}, expected ${JSON.stringify(wanted)}`;
}

/**
 * Hashes a set of operations to 96 bits: the XOR of one random number per operation, so it can be updated
 * incrementally.
 */
class SetHash {
  readonly #numbers: Uint32Array;
  #a = 0;
  #b = 0;
  #c = 0;

  constructor(size: number) {
    this.#numbers = new Uint32Array(3 * size);
    // Independent pseudo-random numbers, the same in every run.
    let x = 0x9e3779b9;
    for (let i = 0; i < this.#numbers.length; i++) {
      x = Math.imul(x ^ (x >>> 16), 0x21f0aaad);
      x = Math.imul(x ^ (x >>> 15), 0x735a2d97);
      x = (x ^ (x >>> 15)) + 0x9e3779b9 + i;
      this.#numbers[i] = x;
    }
  }

  toggle(member: number): void {
    this.#a ^= this.#numbers[3 * member] as number;
    this.#b ^= this.#numbers[3 * member + 1] as number;
    this.#c ^= this.#numbers[3 * member + 2] as number;
  }

  key(): string {
    return `${this.#a},${this.#b},${this.#c}`;
  }
}

/** Returns false if the same operations have already led to the same state. */
function remember(seen: Map<string, State[]>, key: string, state: State): boolean {
  const states = seen.get(key);
  if (!states) {
    seen.set(key, [state]);
    return true;
  }
  if (states.some((other) => isSameState(other, state))) return false;
  states.push(state);
  return true;
}

function isSameState(a: State, b: State): boolean {
  if (a === b) return true;
  if (a.revision !== b.revision || a.keys.size !== b.keys.size) return false;
  for (const [key, { value, modRevision }] of a.keys) {
    const other = b.keys.get(key);
    if (other?.value !== value || other.modRevision !== modRevision) return false;
  }
  return true;
}

/** One change reported by a watch; `value` is undefined for a deletion. */
export interface Change {
  readonly revision: number;
  readonly key: string;
  readonly value: string | undefined;
}

/**
 * Resolves unanswered operations with the complete list of changes. Each value is written only once, so a put that is
 * not in the list did not happen and is removed, and a put in the list gets the listed revision. Deletions remain
 * unresolved, because several unanswered ones cannot be told apart. Unanswered reads are removed.
 */
export function settleUnanswered(operations: readonly Operation[], changes: readonly Change[]): Operation[] {
  const revisionOf = new Map<string, number>();
  for (const { key, value, revision } of changes) if (value !== undefined) revisionOf.set(`${key}\n${value}`, revision);
  return operations.flatMap((operation) => {
    if (operation.answer) return [operation];
    const steps = [...operation.input.steps, ...operation.input.otherwise].filter(isWrite);
    if (steps.length === 0) return [];
    const puts = steps.flatMap((step) => (step.kind === "put" ? [`${step.key}\n${step.value}`] : []));
    const known = puts.map((put) => revisionOf.get(put)).find((revision) => revision !== undefined);
    if (known !== undefined) return [{ ...operation, returnMs: Number.POSITIVE_INFINITY, knownRevision: known }];
    return puts.length === steps.length ? [] : [{ ...operation, returnMs: Number.POSITIVE_INFINITY }];
  });
}
