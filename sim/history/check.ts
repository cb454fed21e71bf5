/**
 * Checks whether a history is linearizable, that is, whether its operations could have taken effect
 * one at a time, each between its call and its response. The check is exact. It uses Lowe's
 * just-in-time variant of the Wing and Gong search.
 */
import { assert } from "../../src/lib/assert.ts";
import type { CheckResult, Model, Operation, Verdict } from "./types.ts";

/**
 * The number of model steps after which the search returns "unknown". That many steps take a few
 * seconds and a few hundred MB.
 */
export const HISTORY_WORK_MAX = 5_000_000;

/**
 * Returns the verdict for a history. It is "unknown" only if the search needs more than `limit`
 * model steps. A call and a response with the same timestamp are treated as overlapping operations.
 */
export function checkLinearizable<State, Op, Result>(
  history: readonly Operation<Op, Result>[],
  model: Model<State, Op, Result>,
  limit: number = HISTORY_WORK_MAX,
): Verdict {
  return checkHistory(history, model, limit).verdict;
}

/**
 * Like checkLinearizable, but also reports where the history fails. `limit` applies to the whole
 * history.
 */
export function checkHistory<State, Op, Result>(
  history: readonly Operation<Op, Result>[],
  model: Model<State, Op, Result>,
  limit: number = HISTORY_WORK_MAX,
): CheckResult<Op, Result> {
  assert(limit > 0, "the work limit of a history is positive");
  const partitions = new Map<string, Operation<Op, Result>[]>();
  for (const operation of history) {
    const { call, return: returnTime, result } = operation;
    assert(returnTime === null || returnTime >= call, "a response never precedes its call");
    assert(returnTime !== null || result === null, "an operation without a response has no result");
    const partition = model.partitionKey?.(operation.op) ?? "";
    const existing = partitions.get(partition);
    if (existing === undefined) partitions.set(partition, [operation]);
    else existing.push(operation);
  }
  let work = 0;
  let verdict: Verdict = "linearizable";
  for (const partition of partitions.values()) {
    const found = new Search(partition, model, limit - work).run();
    work += found.work;
    if (found.verdict === "not-linearizable") return { ...found, work };
    if (found.verdict === "unknown") verdict = "unknown";
  }
  return { verdict, stuck: null, work };
}

/**
 * An operation and its bit in one of the candidate's bit sets: `appliedInFlight` if it has a
 * response, and `appliedUnanswered` if it has none.
 */
interface Slot<Op, Result> {
  readonly operation: Operation<Op, Result>;
  readonly bit: bigint;
}

/** A response, together with the operations that may take effect just before it. */
interface Deadline<Op, Result> {
  /** The operation that receives the response. It must have taken effect by this point. */
  readonly due: Slot<Op, Result>;
  /**
   * The operations that are in flight at this point and eventually get a response, ordered by
   * response time. `due` is the first.
   */
  readonly inFlight: readonly Slot<Op, Result>[];
  /** The number of unanswered operations that have been called by this point. */
  readonly unanswered: number;
}

/**
 * A partial linearization. It contains every operation whose response comes before the deadline at
 * `responseIndex`.
 */
interface Candidate<State> {
  readonly responseIndex: number;
  readonly state: State;
  /** The bit set of in-flight operations that have taken effect. */
  readonly appliedInFlight: bigint;
  /** The bit set of unanswered operations that have taken effect. */
  readonly appliedUnanswered: bigint;
  readonly appliedUnansweredCount: number;
}

/**
 * A priority queue of candidates. Those that explain the most responses come first. Ties go to the
 * candidate that used the fewest unanswered operations, because trying it first lets Search prune
 * the others.
 */
class SearchQueue<State> {
  readonly #stacks: (Candidate<State>[] | undefined)[][] = [];

  push(candidate: Candidate<State>): void {
    while (this.#stacks.length <= candidate.responseIndex) this.#stacks.push([]);
    const stacksByUnansweredCount = this.#stacks[candidate.responseIndex];
    assert(stacksByUnansweredCount !== undefined, "the queue has a stack for every response");
    const stack = stacksByUnansweredCount[candidate.appliedUnansweredCount];
    if (stack === undefined)
      stacksByUnansweredCount[candidate.appliedUnansweredCount] = [candidate];
    else stack.push(candidate);
  }

  pop(): Candidate<State> | undefined {
    for (;;) {
      const stacksByUnansweredCount = this.#stacks.at(-1);
      if (stacksByUnansweredCount === undefined) return undefined;
      for (const stack of stacksByUnansweredCount) {
        const candidate = stack?.pop();
        if (candidate !== undefined) return candidate;
      }
      this.#stacks.pop();
    }
  }
}

/**
 * A depth-first search over candidates. Each effect is placed as late as possible, just before the
 * response that needs it. Five rules prune the search:
 * - A completed read-only operation that matches the state is placed immediately, which is always
 *   safe.
 * - An unanswered operation is placed only where an in-flight operation can observe it.
 * - Among identical unanswered operations, the earliest is placed first.
 * - A candidate fails if it differs from a failed one only by using more unanswered operations,
 *   which are optional.
 * - States that no remaining operation can distinguish are treated as equal.
 */
class Search<State, Op, Result> {
  readonly #model: Model<State, Op, Result>;
  readonly #limit: number;
  readonly #deadlines: readonly Deadline<Op, Result>[];
  readonly #unanswered: readonly Slot<Op, Result>[];
  /** For each unanswered operation, the bit set of the identical operations that precede it. */
  readonly #earlierDuplicates: readonly bigint[];
  /**
   * For each state key, the index of the last response whose operation distinguishes that state
   * from others.
   */
  readonly #lastDistinguishedAt = new Map<string | number, number>();
  /**
   * The visited candidates. For each response, `appliedInFlight` set and state, this stores the
   * minimal `appliedUnanswered` sets.
   */
  readonly #visited: Map<string, bigint[]>[] = [];
  #work = 0;
  #furthest = -1;

  constructor(
    history: readonly Operation<Op, Result>[],
    model: Model<State, Op, Result>,
    limit: number,
  ) {
    this.#model = model;
    this.#limit = limit;
    this.#unanswered = history
      .filter((operation) => operation.return === null)
      .sort((a, b) => a.call - b.call)
      .map((operation, index) => ({ operation, bit: 1n << BigInt(index) }));
    this.#earlierDuplicates = findEarlierDuplicates(this.#unanswered, model);
    this.#deadlines = computeDeadlines(history, this.#unanswered);
    for (const [at, { due }] of this.#deadlines.entries())
      this.#recordDistinguishedState(due.operation, at);
    for (const { operation } of this.#unanswered)
      this.#recordDistinguishedState(operation, Infinity);
  }

  #recordDistinguishedState({ op, result }: Operation<Op, Result>, at: number): void {
    const key = this.#model.distinguishedState(op, result);
    if (key !== null) this.#lastDistinguishedAt.set(key, at);
  }

  /**
   * Returns a key that is shared by all states that no operation from response `at` onward can
   * distinguish.
   */
  #stateKey(state: State, at: number): string | number {
    const key = this.#model.stateKey(state);
    return (this.#lastDistinguishedAt.get(key) ?? -1) >= at ? key : indistinguishableKey;
  }

  run(): CheckResult<Op, Result> {
    const queue = new SearchQueue<State>();
    queue.push({
      responseIndex: 0,
      state: this.#model.initial,
      appliedInFlight: 0n,
      appliedUnanswered: 0n,
      appliedUnansweredCount: 0,
    });
    for (let next = queue.pop(); next !== undefined; next = queue.pop()) {
      if (this.#work > this.#limit) return { verdict: "unknown", stuck: null, work: this.#work };
      const candidate = this.#advance(next);
      if (candidate.responseIndex === this.#deadlines.length) {
        return { verdict: "linearizable", stuck: null, work: this.#work };
      }
      this.#furthest = Math.max(this.#furthest, candidate.responseIndex);
      if (this.#isNew(candidate)) this.#expand(candidate, queue);
    }
    const stuck = this.#deadlines[this.#furthest]?.due.operation ?? null;
    assert(stuck !== null, "a non-linearizable history has a failing response");
    return { verdict: "not-linearizable", stuck, work: this.#work };
  }

  /**
   * Places the reads that match the state, and advances past the responses whose operations have
   * taken effect.
   */
  #advance({
    responseIndex: at,
    state,
    appliedInFlight,
    appliedUnanswered,
    appliedUnansweredCount,
  }: Candidate<State>): Candidate<State> {
    for (;;) {
      const deadline = this.#deadlines[at];
      if (deadline === undefined) break;
      for (const { operation, bit } of deadline.inFlight) {
        if (
          (appliedInFlight & bit) !== 0n ||
          !this.#model.isReadOnly(operation.op, operation.result)
        )
          continue;
        if (this.#step(state, operation) !== undefined) appliedInFlight |= bit;
      }
      if ((appliedInFlight & deadline.due.bit) === 0n) break;
      appliedInFlight ^= deadline.due.bit;
      at += 1;
    }
    return {
      responseIndex: at,
      state,
      appliedInFlight,
      appliedUnanswered,
      appliedUnansweredCount,
    };
  }

  #isNew({
    responseIndex: at,
    state,
    appliedInFlight,
    appliedUnanswered,
  }: Candidate<State>): boolean {
    let tried = this.#visited[at];
    if (tried === undefined) {
      tried = new Map();
      this.#visited[at] = tried;
    }
    const key = `${appliedInFlight.toString(36)} ${this.#stateKey(state, at)}`;
    const sets = tried.get(key);
    if (sets === undefined) {
      tried.set(key, [appliedUnanswered]);
      return true;
    }
    if (sets.some((set) => (set & appliedUnanswered) === set)) return false;
    tried.set(key, [
      ...sets.filter((set) => (set & appliedUnanswered) !== appliedUnanswered),
      appliedUnanswered,
    ]);
    return true;
  }

  /**
   * Pushes a candidate for each operation that may take effect next. The most promising is pushed
   * last, so that it is popped first.
   */
  #expand(
    {
      responseIndex: at,
      state,
      appliedInFlight,
      appliedUnanswered,
      appliedUnansweredCount,
    }: Candidate<State>,
    queue: SearchQueue<State>,
  ): void {
    const deadline = this.#deadlines[at];
    assert(deadline !== undefined, "the candidate has a remaining response");
    const before = this.#model.stateKey(state);
    const observable = this.#observableStates(deadline, appliedInFlight, appliedUnanswered);
    for (let index = deadline.unanswered - 1; index >= 0; index -= 1) {
      const slot = this.#unanswered[index];
      const earlierDuplicates = this.#earlierDuplicates[index];
      assert(slot !== undefined && earlierDuplicates !== undefined, "called operations are known");
      if (
        (appliedUnanswered & slot.bit) !== 0n ||
        (appliedUnanswered & earlierDuplicates) !== earlierDuplicates
      )
        continue;
      const after = this.#step(state, slot.operation);
      if (after === undefined) continue;
      const key = this.#model.stateKey(after);
      if (key === before || !(observable.has(key) || observable.has(before))) continue;
      queue.push({
        responseIndex: at,
        state: after,
        appliedInFlight,
        appliedUnanswered: appliedUnanswered | slot.bit,
        appliedUnansweredCount: appliedUnansweredCount + 1,
      });
    }
    for (let index = deadline.inFlight.length - 1; index >= 0; index -= 1) {
      const slot = deadline.inFlight[index];
      assert(slot !== undefined, "the index refers to an in-flight operation");
      if ((appliedInFlight & slot.bit) !== 0n) continue;
      // A read that did not match the state in `#advance` cannot match it now.
      const { op, result } = slot.operation;
      if (this.#model.isReadOnly(op, result)) continue;
      const after = this.#step(state, slot.operation);
      if (after === undefined) continue;
      // Placing the due operation also advances past its response, so that candidate is examined
      // first.
      queue.push({
        responseIndex: at + (index === 0 ? 1 : 0),
        state: after,
        appliedInFlight: index === 0 ? appliedInFlight : appliedInFlight | slot.bit,
        appliedUnanswered,
        appliedUnansweredCount,
      });
    }
  }

  /**
   * Returns the keys of the states that an operation in flight can distinguish. An unanswered
   * operation needs to be placed now only if it enters or leaves one of them.
   */
  #observableStates(
    deadline: Deadline<Op, Result>,
    appliedInFlight: bigint,
    appliedUnanswered: bigint,
  ): Set<string | number> {
    const keys = new Set<string | number>();
    const addDistinguishedState = ({ op, result }: Operation<Op, Result>): void => {
      const key = this.#model.distinguishedState(op, result);
      if (key !== null) keys.add(key);
    };
    if (deadline.unanswered === 0) return keys;
    for (const { operation, bit } of deadline.inFlight)
      if ((appliedInFlight & bit) === 0n) addDistinguishedState(operation);
    for (const { operation, bit } of this.#unanswered.slice(0, deadline.unanswered)) {
      if ((appliedUnanswered & bit) === 0n) addDistinguishedState(operation);
    }
    return keys;
  }

  #step(state: State, { op, result }: Operation<Op, Result>): State | undefined {
    this.#work += 1;
    return this.#model.step(state, op, result);
  }
}

/** The key shared by all indistinguishable states. No model produces this key. */
const indistinguishableKey = "\u0000";

/**
 * Returns the responses in time order, each with the operations that are in flight when it arrives.
 */
function computeDeadlines<Op, Result>(
  history: readonly Operation<Op, Result>[],
  unanswered: readonly Slot<Op, Result>[],
): Deadline<Op, Result>[] {
  const answered = history.filter((operation) => operation.return !== null);
  const byCall = [...answered].sort((a, b) => a.call - b.call);
  const byReturn = [...answered].sort((a, b) => Number(a.return) - Number(b.return));
  /** The in-flight operations, ordered by response time. */
  let inFlight: Slot<Op, Result>[] = [];
  let takenBits = 0n;
  let called = 0;
  let unansweredCalled = 0;
  return byReturn.map((operation) => {
    const now = Number(operation.return);
    let next = byCall[called];
    while (next !== undefined && next.call <= now) {
      const bit = lowestFree(takenBits);
      takenBits |= bit;
      inFlight.push({ operation: next, bit });
      called += 1;
      next = byCall[called];
    }
    inFlight.sort((a, b) => Number(a.operation.return) - Number(b.operation.return));
    let waiting = unanswered[unansweredCalled];
    while (waiting !== undefined && waiting.operation.call <= now) {
      unansweredCalled += 1;
      waiting = unanswered[unansweredCalled];
    }
    const due = inFlight.find((slot) => slot.operation === operation);
    assert(due !== undefined, "every response has a call");
    inFlight = [due, ...inFlight.filter((slot) => slot !== due)];
    const deadline = { due, inFlight, unanswered: unansweredCalled };
    inFlight = inFlight.slice(1);
    takenBits ^= due.bit;
    return deadline;
  });
}

/** Returns the lowest bit that is not set in `bits`. */
function lowestFree(bits: bigint): bigint {
  return ~bits & (bits + 1n);
}

function findEarlierDuplicates<State, Op, Result>(
  unanswered: readonly Slot<Op, Result>[],
  model: Model<State, Op, Result>,
): bigint[] {
  const seen = new Map<string, bigint>();
  return unanswered.map(({ operation, bit }) => {
    const key = model.operationKey(operation.op);
    const before = seen.get(key) ?? 0n;
    seen.set(key, before | bit);
    return before;
  });
}
