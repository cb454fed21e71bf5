/** Applies the steps of a deployment to a copy of the store. Nothing is written to the cluster. */

import { named, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { filterInSteps, mapInSteps, type Steps } from "../../../lib/steps.ts";
import { findBlockingRemovedNetwork } from "../../../manager/allocator/plan-network.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { hooksOf } from "../../../manager/hooks.ts";
import { entryBytesMax } from "../../../manager/limits.ts";
import { type Rehearsal, rehearse, type Write } from "../../../manager/rehearsal/rehearse.ts";
import type { Service } from "../../../model/service.ts";
import { removeRow } from "../../../store/actions.ts";
import { tableNames } from "../../../store/definitions.ts";
import { createStore } from "../../../store/store.ts";
import type { ActionGroup, Store, StoreSnapshot, TableName, View } from "../../../store/types.ts";
import { encodeBody } from "../../../wire/codec.ts";
import { checkActions } from "../../access/control/check.ts";
import { findMissingRights, type RightsCheck } from "../../access/control/missing-rights.ts";
import { enforceQuotas } from "../../access/control/quotas.ts";
import { redactAdvice } from "../../access/control/redact.ts";
import { withAccessRecords } from "../../access/control/service-records.ts";
import { AccessDenied, AdditionNeeded, type UserSpec } from "../../access/model/user.ts";
import { checkBuildRights } from "../../builds/control/rights.ts";
import { guardLifetimes } from "../../expiry/control/guard.ts";
import { openGate } from "./atomic/gates.ts";
import {
  type DeploymentStep,
  decideStep,
  decideWithout,
  findStackService,
  type StepContext,
  type StepDecision,
} from "./deployment-steps.ts";
import { findFirstEarlySuccessor } from "./succession.ts";
import { UnwrittenServices, withAutomaticPortsLast } from "./write-order.ts";

/** The tables that no step and no scheduling decision reads. */
const unusedTables: readonly TableName[] = [
  "serviceRevisions",
  "stackRevisions",
  "hostedManifests",
];

export interface RehearsedStep extends StepDecision {
  readonly step: DeploymentStep;
}

/** A private copy of the store. */
export class ScratchStore {
  readonly #store: Store;
  readonly #now: InstantMs;

  private constructor(store: Store, now: InstantMs) {
    this.#store = store;
    this.#now = now;
  }

  static *copy(view: View, now: InstantMs, includesTasks: boolean): Steps<ScratchStore> {
    const tables: Record<string, unknown> = {};
    for (const name of tableNames) {
      if (unusedTables.includes(name) || (name === "tasks" && !includesTasks)) continue;
      tables[name] = yield* mapInSteps(view.table(name).all(), (row) => row);
    }
    const store = createStore(view.features);
    (yield* store.prepareLoad({ index: view.index, tables } as StoreSnapshot))();
    return new ScratchStore(store, now);
  }

  view(): View {
    return this.#store.view();
  }

  /** Applies the groups as one entry, and returns whether all of them succeeded. */
  write(groups: readonly ActionGroup[]): boolean {
    const body = { proposalId: "rehearsal", at: this.#now, groups };
    return this.#store.apply(this.view().index + 1, body).results.every(({ ok }) => ok);
  }
}

/**
 * Applies the steps, and returns them in an order in which they succeed. Only the end state has to
 * be valid: a service that fails is tried again after the others, which may release the port or the
 * quota that it needs, and the services that still fail are written together. So are those that hand
 * data over, so that no state gives it to both. A service is never written before one that it awaits.
 */
export function* rehearseSteps(
  scratch: ScratchStore,
  steps: readonly DeploymentStep[],
  context: StepContext,
): Steps<readonly RehearsedStep[]> {
  const rehearsed: RehearsedStep[] = [];
  const findSpec = (name: string) =>
    [...scratch.view().table("services").by("name", name.toLowerCase())][0]?.spec ?? null;
  // Nothing may keep a user from going back.
  const changes = steps.flatMap((step) =>
    step.kind === "service" && (step.origin === "file" || step.origin === "update")
      ? { spec: step.spec, before: findSpec(step.spec.name) }
      : [],
  );
  const ordered = withAutomaticPortsLast(steps);
  const jointStart = findFirstEarlySuccessor(scratch.view(), context.stack, ordered);
  const unwritten = new UnwrittenServices(ordered);
  let pending = ordered.slice(0, jointStart);
  for (let pass = 0; pass < 2; pass += 1) {
    const deferred: DeploymentStep[] = [];
    for (const step of pending) {
      yield;
      if (unwritten.holdBack(step)) {
        deferred.push(step);
        continue;
      }
      try {
        rehearsed.push(rehearseStep(scratch, step, context));
        unwritten.delete(step);
      } catch (error) {
        if (step.kind !== "service" || !(error instanceof ShoalError)) throw error;
        deferred.push(step);
      }
    }
    pending = deferred;
  }
  rehearsed.push(
    ...(yield* rehearseTogether(scratch, [...pending, ...ordered.slice(jointStart)], context)),
  );
  yield* requireRights(scratch, context);
  for (const { spec, before } of changes) {
    for (const hooks of hooksOf(scratch.view(), "admission")) {
      hooks.checkDeployedService?.(scratch.view(), spec, before);
    }
    yield;
  }
  return rehearsed;
}

/** Throws one error for all rights that the builds and the other checks need. */
function* requireRights(
  scratch: ScratchStore,
  { user, stack, builds = [] }: StepContext,
  checks: readonly RightsCheck[] = [],
): Steps<void> {
  if (user === null) return;
  const buildChecks = builds.map(
    (build) => (one: UserSpec) => checkBuildRights(scratch.view(), one, stack ?? "", build),
  );
  const refusal = yield* findMissingRights(user, [...buildChecks, ...checks]);
  if (refusal !== null) throw refusal;
}

/** Writes the services in one group, which belongs to the last of the returned steps. */
function* rehearseTogether(
  scratch: ScratchStore,
  steps: readonly DeploymentStep[],
  context: StepContext,
): Steps<readonly RehearsedStep[]> {
  const last = steps.at(-1);
  if (last?.kind !== "service") return [];
  const decideEach = function* (hidden: readonly DeploymentStep[]) {
    const decided: RehearsedStep[] = [];
    for (const step of steps) {
      try {
        decided.push({ ...decideWithout(scratch.view(), step, hidden, context), step });
      } catch (error) {
        const checks = steps.map(
          (one) => (user: UserSpec) =>
            decideWithout(scratch.view(), one, hidden, { ...context, user }),
        );
        if (error instanceof AdditionNeeded) yield* requireRights(scratch, context, checks);
        throw describeStepError(error, scratch.view(), step, context);
      }
      yield;
    }
    return decided;
  };
  const planned = yield* decideEach(steps);
  const joint = rehearseStep(scratch, { ...last, together: steps.slice(0, -1) }, context);
  // Each service was checked without the others, so they may still conflict with each other.
  const written = yield* decideEach([]);
  const others = written
    .slice(0, -1)
    .map((one, index) => ({ ...one, action: planned[index]?.action ?? one.action, group: [] }));
  return [...others, joint];
}

/**
 * Predicts what the controllers do once the steps are written. `steps` is the result of
 * `rehearseSteps`. The canaries of the `changed` services are promoted as soon as they are held.
 */
export function* rehearseDeployment(
  view: View,
  steps: readonly RehearsedStep[],
  changed: ReadonlySet<string>,
  context: StepContext,
): Steps<Rehearsal> {
  const writes = steps
    .filter(({ group }) => group.length > 0)
    .map(
      ({ step }): Write =>
        (rows, now) =>
          withAccessRecords(rows, decideStep(rows, step, { ...context, now }).group, context.user),
    );
  const { now, random, lifetime } = context;
  if (lifetime !== undefined && lifetime.group.length > 0) writes.unshift(() => lifetime.group);
  const { stack } = context;
  if (stack !== null) writes.push((rows, now) => openGates(rows, stack, now));
  let updatedTasks = 0;
  for (const name of changed) {
    const tasks = view
      .table("tasks")
      .by("service", findStackService(view, null, name)?.id ?? "none");
    updatedTasks += (yield* filterInSteps(tasks, isLive)).length;
    yield;
  }
  const promotes = ({ spec }: Service) => changed.has(spec.name);
  return yield* rehearse(view, writes, { now, random, promotes, updatedTasks });
}

/** The controller of deployments is no part of a rehearsal, so nothing else would end their holds. */
function openGates(view: View, stack: string, now: InstantMs): ActionGroup {
  return [...view.table("services").by("stack", stack)].flatMap((one) => openGate(one, now) ?? []);
}

function rehearseStep(
  scratch: ScratchStore,
  step: DeploymentStep,
  context: StepContext,
): RehearsedStep {
  if (step.kind === "network") releaseSubnet(scratch, step);
  const view = scratch.view();
  try {
    const decision = decideStep(view, step, context);
    const { group } = decision;
    if (group.length === 0) return { ...decision, step };
    checkWrite(view, group, context.user, context.now, context.stack !== null);
    guardLifetimes(view, group, {
      now: context.now,
      isTrusted: true,
      deployment: context.lifetime,
    });
    if (!scratch.write([group])) throw failure("conflict", "it conflicts with an existing object");
    return { ...decision, step };
  } catch (error) {
    throw describeStepError(error, scratch.view(), step, context);
  }
}

/** Throws if committing the group would be refused, because of the user's rights, a quota or its size. */
export function checkWrite(
  view: View,
  group: ActionGroup,
  user: UserSpec | null,
  now: InstantMs,
  isDeployment = false,
): void {
  if (user !== null) checkActions(user, view, group);
  enforceQuotas(view, group, isDeployment);
  const bytes = encodeBody({ proposalId: "", at: now, groups: [group] }).byteLength;
  if (bytes <= entryBytesMax) return;
  throw failure(
    "invalid",
    `the change cannot be stored (raft message is too large): it has ${bytes} bytes, and the limit is ${entryBytesMax}`,
  );
}

/** Removes the networks that only wait for their last tasks. The deployment waits for them. */
function releaseSubnet(
  scratch: ScratchStore,
  { spec }: Extract<DeploymentStep, { kind: "network" }>,
): void {
  for (;;) {
    const blocking = findBlockingRemovedNetwork(scratch.view(), spec);
    if (blocking === null || !scratch.write([[removeRow("networks", blocking)]])) return;
  }
}

/** Adds the step's object to an error as the Docker CLI does, and hides the names of other stacks. */
export function describeStepError(
  error: unknown,
  view: View,
  step: DeploymentStep,
  { stack, user }: Pick<StepContext, "stack" | "user">,
): unknown {
  if (!(error instanceof ShoalError) || error instanceof AccessDenied) return error;
  const reason = user === null ? error.advice : redactAdvice(error.advice, user, view);
  if (step.kind === "remove-service") {
    return failure(error.code, say`failed to remove service ${step.name}: ${reason}`);
  }
  const exists =
    step.kind === "service"
      ? findStackService(view, stack, step.name) !== undefined
      : step.kind !== "network" &&
        view.table(`${step.kind}s`).by("name", step.name.toLowerCase()).next().done !== true;
  const verb = exists ? "update" : "create";
  return failure(
    error.code,
    say`failed to ${verb} ${step.kind} ${named(step.kind, step.name)}: ${reason}`,
  );
}
