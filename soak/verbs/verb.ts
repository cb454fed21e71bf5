/** A verb is one thing that an operator does, together with the check of what it promised. */
import type { SimRandom } from "../../sim/random.ts";
import type { StackBook } from "../book.ts";
import type { Theme } from "../edits.ts";
import { settle } from "../judges/settle.ts";
import { type Operator, StepSkipped } from "../operator.ts";
import { portOf, type Service, type SwarmState } from "../state.ts";

export interface Situation {
  readonly operator: Operator;
  readonly book: StackBook;
  /** The state when the step began. */
  readonly state: SwarmState;
}
export interface Turn extends Situation {
  readonly random: SimRandom;
  readonly stack: string;
  /** The stack's deployer, or sometimes an admin. */
  readonly user: string;
}

export interface Verb {
  readonly name: string;
  /** Each episode uses some of the themes. A verb without one is always in use. */
  readonly theme?: Theme;
  readonly needsRealNodes?: true;
  /** A final verb leaves a swarm that no other step can use, so it can only end an episode. */
  readonly isFinal?: true;
  /** How likely the verb is in this situation. It does not apply if the weight is 0. */
  weight(situation: Situation): number;
  run(turn: Turn): Promise<void>;
}

export const when = (condition: boolean, weight: number): number => (condition ? weight : 0);

export function isDeployed({ state, book }: Situation): boolean {
  return book.file !== null && state.servicesOf(book.team.stack).length > 0;
}

export function findDatabase({ state, book }: Situation): Service | undefined {
  return state.services.find((service) => portOf(service) === book.team.basePort);
}

/** Picks an item, or ends the step if there is none. */
export function pickOne<T>({ random }: Turn, items: readonly T[]): T {
  if (items.length === 0) throw new StepSkipped();
  return random.pick(items);
}

/**
 * A prediction is compared only on a swarm at rest, because it assumes that nothing else happens.
 * The weight is lower where that needs a wait, and 0 while a fault lasts.
 */
export function atRest({ operator }: Situation, weight: number): number {
  return operator.faults.size > 0 ? 0 : operator.isSettled ? 2 * weight : weight / 2;
}

/** Waits for the swarm to settle, and returns the turn with the new state. */
export async function settled(turn: Turn): Promise<Turn> {
  return { ...turn, state: await settle(turn.operator) };
}
