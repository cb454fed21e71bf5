/** Plans and executes the steps of a deployment. It writes nothing until all steps have been rehearsed. */
import { createHmac } from "node:crypto";
import { listSpecChanges } from "../../../api/convert/spec-changes.ts";
import type { NetworkBackend } from "../../../backend/networks.ts";
import type { DeploymentOptions, PlanOptions, StackDefinition } from "../../../backend/stacks.ts";
import { type LocalNetworks, refuseLocalNetworks } from "../../../daemon/common/local-networks.ts";
import { predict } from "../../../daemon/common/predictions.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { Semaphore } from "../../../lib/semaphore.ts";
import type { Steps } from "../../../lib/steps.ts";
import { managersHaveLevel, requireLevel } from "../../../manager/common/feature-levels.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { AccessDenied } from "../../access/model/user.ts";
import {
  type DeploymentStep,
  decideStep,
  findStackService,
  isUnscheduledJob,
  type StepContext,
} from "../control/deployment-steps.ts";
import { collectWarnings, computePlan } from "../control/plan.ts";
import {
  describeStepError,
  type RehearsedStep,
  rehearseSteps,
  ScratchStore,
} from "../control/rehearsal.ts";
import {
  beginStackRevision,
  finishStackRevision,
  hasDrifted,
  listStackRevisions,
} from "../control/stack-revisions.ts";
import { stackFileBytesMax } from "../model/revision.ts";
import type { DeploymentJson, PlanJson } from "../model/stack-plan.ts";

const tokenLength = 32;
/** Each rehearsal holds a copy of the store, so all requests of the daemon share this limit. */
const rehearsals = new Semaphore(2);

export interface StackDeployerOptions {
  readonly store: StoreAccess;
  readonly clock: Clock;
  readonly random: Random;
  readonly localNetworks: LocalNetworks;
  readonly networks: Pick<NetworkBackend, "create">;
  /**
   * Reads what it needs from the rows after and before a deployment of `specs`. The function that it
   * returns gives the warnings of other features, which can take longer than a view may be held.
   */
  readonly review: (written: View, before: View, specs: readonly ServiceSpec[]) => Review;
}

type Review = (now: InstantMs) => Promise<readonly string[]>;

/** The steps of a deployment, and what its revision records. */
interface Selection {
  readonly steps: readonly DeploymentStep[];
  readonly rollbackTo: number | null;
  readonly file: string | null;
  readonly isAbort?: true;
  readonly warnings?: readonly string[];
}

interface PreparedDeployment extends Selection {
  readonly stack: string;
  readonly message: string;
  readonly rehearsed: readonly RehearsedStep[];
  readonly review: Review;
  /** The spec version that each service must still have when it is written. */
  readonly specVersions: ReadonlyMap<string, number | undefined>;
  readonly latestRevision: number | null;
  readonly recordsRevision: boolean;
  readonly warnings: readonly string[];
}

export class StackDeployer {
  readonly #options: StackDeployerOptions;

  constructor(options: StackDeployerOptions) {
    this.#options = options;
  }

  createContext(stack: string | null): StepContext {
    const { store, random, clock, localNetworks } = this.#options;
    return {
      stack,
      user: store.restrictedUser,
      random,
      now: clock.now(),
      checkNetworks: (view, spec) => refuseLocalNetworks(localNetworks, view, spec),
    };
  }

  async plan(
    stack: string | null,
    select: (view: View) => readonly DeploymentStep[],
    { showValues, signal }: PlanOptions,
    definition?: StackDefinition,
  ): Promise<PlanJson> {
    const context = this.createContext(stack);
    function* planSteps(view: View): Steps<PlanJson> {
      const steps = select(view);
      const plan = yield* computePlan(view, steps, {
        ...context,
        definition,
        listChanges: (before, after) => listSpecChanges(before, after, showValues),
      });
      return { Token: yield* computeToken(view, stack, steps), ...plan };
    }
    return await predict(this.#options.store, planSteps, signal);
  }

  async deploy(
    stack: string,
    select: (view: View) => Selection,
    options: Omit<DeploymentOptions, "file">,
  ): Promise<DeploymentJson> {
    const { store } = this.#options;
    const prepared = await rehearsals.run(() =>
      store.readAll((view) => this.#prepare(view, stack, select(view), options)),
    );
    const { message, rollbackTo, latestRevision, file, isAbort } = prepared;
    const now = this.#options.clock.now();
    const warnings = [...prepared.warnings, ...(await prepared.review(now))];
    const result = { RollbackTo: rollbackTo, Warnings: warnings };
    if (!prepared.recordsRevision) {
      return { ...result, Revision: latestRevision, Steps: await this.#execute(prepared) };
    }
    const number = (latestRevision ?? 0) + 1;
    const source = { user: store.userName, message, rollbackTo, ...(isAbort && { isAbort }) };
    const record = (written: Parameters<typeof finishStackRevision>[3]) =>
      store.change(stack, (view) => finishStackRevision(view, stack, number, written));
    await store.change(stack, (view) => ({
      group: beginStackRevision(view, stack, number, source, this.#options.clock.now()),
    }));
    const Steps = await this.#execute(prepared).catch(async (error: unknown) => {
      // If this write fails too, the revision stays incomplete, and the first error matters more.
      await record(null).catch(() => {});
      throw error;
    });
    const { isRestorable } = await record({ names: listServiceNames(prepared.steps), file });
    const tooLarge = `revision ${number} cannot be restored, because its services are too large to store`;
    const Warnings = [...warnings, ...(isRestorable ? [] : [tooLarge])];
    return { ...result, Revision: number, Steps, Warnings };
  }

  *#prepare(
    view: View,
    stack: string,
    selection: Selection,
    { ifUnchanged, message }: Omit<DeploymentOptions, "file">,
  ): Steps<PreparedDeployment> {
    const { steps, rollbackTo } = selection;
    if (ifUnchanged !== null && ifUnchanged !== (yield* computeToken(view, stack, steps))) {
      throw failure(
        "conflict",
        `stack ${stack}, its file or one of its images has changed since the plan with the token ${ifUnchanged.slice(0, tokenLength)}; nothing was deployed; plan again`,
      );
    }
    if (message !== "") requireLevel(view, featureLevels.delivery, "revisions");
    const context = this.createContext(stack);
    // Only quotas depend on the tasks.
    const hasQuota = view.table("quotas").by("stack", stack).next().done !== true;
    const scratch = yield* ScratchStore.copy(view, context.now, hasQuota);
    const rehearsed = yield* rehearseSteps(scratch, steps, context);
    const names = listServiceNames(steps);
    const latest = listStackRevisions(view, stack).at(-1);
    const isFileStored = Buffer.byteLength(JSON.stringify(selection.file)) <= stackFileBytesMax;
    const file = isFileStored ? selection.file : null;
    const repeatsLatest =
      latest?.services?.length === names.size &&
      latest.services.every(({ name }) => names.has(name)) &&
      latest.file === file &&
      message === "" &&
      rollbackTo === null &&
      selection.isAbort !== true &&
      rehearsed.every(({ action }) => action === "none") &&
      !hasDrifted(view, latest);
    return {
      ...selection,
      file,
      stack,
      message,
      rehearsed,
      review: this.#options.review(
        scratch.view(),
        view,
        steps.flatMap((step) => (step.kind === "service" ? step.spec : [])),
      ),
      specVersions: ifUnchanged === null ? new Map() : listSpecVersions(view, stack, rehearsed),
      latestRevision: latest?.number ?? null,
      recordsRevision:
        managersHaveLevel(view, featureLevels.delivery) && names.size > 0 && !repeatsLatest,
      warnings: [
        ...(selection.warnings ?? []),
        ...(yield* collectWarnings(view, scratch.view(), rehearsed)),
      ],
    };
  }

  async #execute(deployment: PreparedDeployment): Promise<DeploymentJson["Steps"]> {
    const results: DeploymentJson["Steps"][number][] = [];
    const serviceIds = new Map<string, string>();
    let writeCount = 0;
    for (const { step, id, action, group } of deployment.rehearsed) {
      const Kind = step.kind === "remove-service" ? "service" : step.kind;
      try {
        const ID = group.length === 0 ? id : await this.#write(step, deployment, serviceIds);
        const runsAgain = action === "none" && group.length > 0 && isUnscheduledJob(step);
        results.push({
          Kind,
          Name: step.name,
          ID,
          Action: action,
          ...(runsAgain && { RunsAgain: true }),
        });
        if (group.length > 0) writeCount += 1;
      } catch (error) {
        throw await this.#describeFailure(error, step, deployment.stack, writeCount);
      }
    }
    return results.map((result) =>
      result.Kind === "service"
        ? { ...result, ID: serviceIds.get(result.Name) ?? result.ID }
        : result,
    );
  }

  /** Commits one step, and returns the ID of its object. `serviceIds` receives those of all written services. */
  async #write(
    step: DeploymentStep,
    deployment: PreparedDeployment,
    serviceIds: Map<string, string>,
  ): Promise<string> {
    const { store, networks } = this.#options;
    // The network backend waits until a removed network has released the subnet.
    if (step.kind === "network") return (await networks.create(step.spec)).id;
    const { stack, message, specVersions } = deployment;
    const { id, group } = await store.change(step.name, (view) => {
      const together = step.kind === "service" ? (step.together ?? []) : [];
      for (const { kind, name } of [step, ...together]) {
        const isGuarded = kind.endsWith("service") && specVersions.has(name);
        const current = findStackService(view, stack, name)?.specVersion;
        if (!isGuarded || current === specVersions.get(name)) continue;
        const subject = name === step.name ? "the service" : `service ${name}`;
        throw failure("conflict", `${subject} has changed since the plan`);
      }
      const decision = decideStep(view, step, this.createContext(stack));
      return { ...decision, revisionSource: { message, rollbackTo: null } };
    });
    for (const action of group) {
      if (action.table !== "services" || action.kind !== "put") continue;
      serviceIds.set(action.row.spec.name, action.row.id);
    }
    return id;
  }

  async #describeFailure(
    error: unknown,
    step: DeploymentStep,
    stack: string,
    writeCount: number,
  ): Promise<unknown> {
    const state = await this.#options.store.linearizedState().catch(() => null);
    if (state === null) return error;
    const described = describeStepError(error, state.view, step, this.createContext(stack));
    if (
      writeCount === 0 ||
      !(described instanceof ShoalError) ||
      described instanceof AccessDenied
    ) {
      return described;
    }
    return failure(
      described.code,
      `${described.message}; stack ${stack} is partly deployed, so deploy it again or roll it back`,
    );
  }
}

function listServiceNames(steps: readonly DeploymentStep[]): ReadonlySet<string> {
  return new Set(steps.flatMap((step) => (step.kind === "service" ? [step.name] : [])));
}

/** Returns the spec versions of the services, except those that a renewal writes first. */
function listSpecVersions(view: View, stack: string, rehearsed: readonly RehearsedStep[]) {
  const versions = new Map<string, number | undefined>();
  const renewed = new Set<string>();
  for (const { step, group } of rehearsed) {
    if (step.kind === "service" || step.kind === "remove-service") {
      if (renewed.has(step.name)) continue;
      versions.set(step.name, findStackService(view, stack, step.name)?.specVersion);
    }
    for (const action of group) {
      if (action.table === "services" && action.kind === "put") renewed.add(action.row.spec.name);
    }
  }
  return versions;
}

/**
 * Hashes the steps and the versions of the objects that they concern. The hash has a key, because
 * tokens appear in logs and would otherwise allow guessing the values of secrets.
 */
function* computeToken(
  view: View,
  stack: string | null,
  steps: readonly DeploymentStep[],
): Steps<string> {
  const hash = createHmac("sha256", requireCluster(view).joinTokens.manager);
  const add = (value: unknown) =>
    hash.update(JSON.stringify(value, (key, item) => (key === "registryAuth" ? null : item)));
  const findRow = (table: "secrets" | "configs" | "networks", name: string) =>
    view.table(table).by("name", name.toLowerCase()).next().value;
  add([stack, listStackRevisions(view, stack ?? "").at(-1)?.number]);
  for (const { id, specVersion } of view.table("services").by("stack", stack ?? "")) {
    add([id, specVersion]);
  }
  for (const step of steps) {
    add(step);
    if (step.kind === "service") {
      const { container, networks } = step.spec.task;
      add(findStackService(view, stack, step.name)?.specVersion ?? null);
      add(networks.map(({ target }) => findRow("networks", target)?.id));
      add(container.secrets.map(({ name }) => findRow("secrets", name)?.id));
      add(container.configs.map(({ name }) => findRow("configs", name)?.id));
    } else if (step.kind === "secret" || step.kind === "config") {
      add(findRow(`${step.kind}s`, step.name)?.meta.version ?? null);
    }
    yield;
  }
  return hash.digest("hex").slice(0, tokenLength);
}
