/**
 * The places where a feature joins the control plane. The composition root gives the store its list
 * of features, and every view carries that list. A decision therefore applies the same rules on the
 * leader, in a backend and in a rehearsal.
 */

import type { Message } from "../lib/advice.ts";
import type { Clock, InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import type { Steps } from "../lib/steps.ts";
import type { ClusterSpec } from "../model/cluster.ts";
import type { Network, NetworkSpec } from "../model/network.ts";
import type { Node } from "../model/node.ts";
import type { Secret } from "../model/secret.ts";
import type { Service, ServiceSpec } from "../model/service.ts";
import type { HealthState } from "../model/service-health.ts";
import type { Task } from "../model/task.ts";
import type { TaskError } from "../model/task-reason.ts";
import type { RaftStatus } from "../raft/types.ts";
import type { ActionGroup, Feature, Store, View } from "../store/types.ts";
import type { Controller } from "./common/controller.ts";
import type { SessionPartClass } from "./dispatcher/session-part.ts";

export interface ControlFeature extends Feature {
  readonly controllers?: ControllerHooks;
  /** What the feature exchanges with the nodes. */
  readonly sessionParts?: readonly SessionPartClass[];
  readonly admission?: AdmissionHooks;
  readonly placement?: PlacementHooks;
  readonly updates?: UpdateHooks;
  readonly verdicts?: VerdictHooks;
}

/** Returns one kind of hooks of all features that have it, in the order of their list. */
export function hooksOf<K extends keyof ControlFeature>(
  { features }: Pick<View, "features">,
  kind: K,
): readonly NonNullable<ControlFeature[K]>[] {
  const hooks: NonNullable<ControlFeature[K]>[] = [];
  for (const feature of features as readonly ControlFeature[]) {
    const found = feature[kind];
    if (found !== undefined) hooks.push(found);
  }
  return hooks;
}

/** The feature's controllers, by their position in each pass. */
export interface ControllerHooks {
  beforeOrchestration?(clock: Clock): readonly Controller[];
  beforeAllocation?(clock: Clock): readonly Controller[];
  beforePlacement?(clock: Clock): readonly Controller[];
  /** These run last, and in no rehearsal. */
  onLeaderOnly?(context: LeaderContext): readonly Controller[];
  /** Plays the nodes' part in a rehearsal, if the controllers wait for their reports. */
  simulateNodes?(context: RehearsalContext): { start(): void };
  /** Returns the first writes of a swarm that was restored, or has lost its other managers. */
  afterRecovery?(view: View): ActionGroup;
}

export interface LeaderContext {
  readonly raft: { status(): RaftStatus };
  readonly clock: Clock;
  readonly random: Random;
}

export interface RehearsalContext {
  readonly store: Store;
  readonly loop: {
    now(): InstantMs;
    reportAfter(delayMs: number, report: () => ActionGroup | null): void;
  };
  responds(nodeId: string): boolean;
}

/** Each check throws a ShoalError to refuse a user's request. */
export interface AdmissionHooks {
  /** `current` is null for a new service. */
  checkService?(view: View, spec: ServiceSpec, current: Service | null): void;
  checkRollback?(view: View, spec: ServiceSpec, current: Service): void;
  /** Checks a service of a deployment once `written` has all of them. `before` is its earlier spec. */
  checkDeployedService?(written: View, spec: ServiceSpec, before: ServiceSpec | null): void;
  checkNetwork?(view: View, spec: NetworkSpec): void;
  checkNetworkRemoval?(view: View, network: Network): void;
  /** Checks new content, both of a new secret and of a renewal. */
  checkSecretContent?(spec: Secret["spec"]): void;
  checkSecretRenewal?(view: View, secret: Secret, spec: Secret["spec"]): void;
  checkSecretRemoval?(view: View, secret: Secret): void;
  /** Returns the services that use a secret without mounting it. They prevent its removal. */
  listSecretUsers?(view: View, secret: Secret): Iterable<Service>;
  checkSwarm?(view: View, spec: ClusterSpec): void;
  /** The first two releases send no feature level. */
  checkJoin?(view: View, featureLevel: number | undefined): void;
}

export interface PlacementHooks {
  /** Returns the task as the scheduler must see it. The result is not stored. */
  adjustTask?(view: View, task: Task): Task;
  /** Begins one pass over all pending tasks. */
  openPass?(view: View, pending: readonly Task[]): Steps<PlacementPass>;
}

/** Each pending task goes through these steps in order. A message is the reason why it must wait. */
export interface PlacementPass {
  /** May bind the task to a node. */
  prepare?(task: Task): Task | Message;
  /** Called for a task that nothing else holds back, just before it goes to the scheduler. */
  admit?(task: Task): string | null;
  /** Returns what is written together with the assignment, or null to leave it to the next pass. */
  assign?(
    task: Task,
    nodeId: string,
  ): { readonly fields: Partial<Task>; readonly actions: ActionGroup } | null;
  /** Adds to the scheduler's reason for not placing the task. */
  explain?(task: Task, cause: TaskError): TaskError;
}

/** Holds on what the orchestrator does to a service. */
export interface UpdateHooks {
  /** Returns true if the feature will stop the task itself, so that it must not be replaced yet. */
  keepsTask?(task: Task, view: View): boolean;
  /** Returns why a failed update must not restore `spec` automatically, with the remedy, or null. */
  refuseRollback?(view: View, service: Service, spec: ServiceSpec): string | null;
}

/** What the feature adds to warnings and explanations. */
export interface VerdictHooks {
  /** Returns lines for `docker info`. */
  warnAboutSwarm?(view: View, now: InstantMs): readonly string[];
  /** Returns warnings for the response to a create or an update, and for `docker info`. */
  warnAboutSpec?(spec: ServiceSpec, view: View): readonly string[];
  /** Returns warnings that only `docker info` shows. */
  warnAboutService?(service: Service, view: View): readonly string[];
  /** Returns sentences about what the swarm gives up with a node that is about to be removed. */
  warnAboutNodeRemoval?(node: Node, view: View): readonly string[];
  /** Makes the verdict on a service more specific. */
  refineVerdict?(verdict: Verdict, context: VerdictContext): Verdict;
  /** Returns a sentence that tells how a service can leave a blocked node, or null. */
  adviseOnBlockedNode?(nodeId: string, context: VerdictContext): Message | null;
  /** Returns clauses for `shoal service explain`. Those that its first clause contains are left out. */
  explainTask?(task: Task, view: View): readonly string[];
}

/** The fields of `ServiceHealth` that say what is wrong, with their meaning. */
export interface Verdict {
  readonly state: HealthState;
  readonly summary: Message;
  readonly error?: Message | null;
  readonly advice?: Message | null;
}

export interface VerdictContext {
  readonly service: Service;
  /** The task that cannot start, if the service waits for one. */
  readonly blocked: Task | null;
  readonly view: View;
  readonly now: InstantMs;
}
