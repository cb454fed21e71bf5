/** The backend operations for plans, deployments and revisions, based on this manager's store. */

import { formatTime } from "../../../api/convert/time.ts";
import type { DeploymentBackend, StackDefinition } from "../../../backend/stacks.ts";
import { present } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { withScale } from "../../../model/spec-comparison.ts";
import type { View } from "../../../store/types.ts";
import { restrictView } from "../../access/control/visibility.ts";
import { notFoundError, ownsStack } from "../../access/model/user.ts";
import { waitForName } from "../../expiry/backend/waiting.ts";
import { writeIdentity } from "../../login/model/identity.ts";
import { decideStep, visibleRows } from "../control/deployment-steps.ts";
import { adviseOnVolumes } from "../control/kept-state/first-start.ts";
import { adviseOnStack } from "../control/left-behind.ts";
import { describeStepError } from "../control/rehearsal.ts";
import {
  computeOutcome,
  listServiceRevisions,
  readArchivedSpec,
  requireRevision,
} from "../control/service-revisions.ts";
import { describeServices, listStackOutcomes } from "../control/stack-outcome.ts";
import { promoteStack } from "../control/stack-promotion.ts";
import { hasDrifted, listStackRevisions } from "../control/stack-revisions.ts";
import { planStackAbort, planStackRollback, wasEdited } from "../control/stack-rollback.ts";
import type { RevisionOutcome, ServiceRevision, StackRevision } from "../model/revision.ts";
import type { RevisionJson } from "../model/stack-plan.ts";
import { prepareSteps } from "./project-state.ts";
import { describeRevision } from "./revision-details.ts";
import { describeKeptData, warnAboutRunningSteps, writeRollout } from "./rollout-json.ts";
import { StackDeployer, type StackDeployerOptions } from "./stack-deployer.ts";
import { exportStack } from "./stack-export.ts";

export function createStackBackend(options: StackDeployerOptions): DeploymentBackend {
  const { store, clock } = options;
  const user = store.restrictedUser;
  const deployer = new StackDeployer(options);
  const requireOwnStack = (name: string): void => {
    if (user === null || ownsStack(user, name)) return;
    throw notFoundError(user, `stack ${name} not found`, true);
  };
  const findService = (view: View, reference: string) =>
    lookUp(user === null ? view : restrictView(view, user), "services", reference);
  const selectRollback = (name: string, revision: number | null) => (view: View) => {
    const { target, ...rest } = planStackRollback(view, name, revision, clock.now());
    const remarks = describeKeptData(view, name, rest.steps, target);
    const warnings = [...rest.warnings, ...warnAboutRunningSteps(view, name)];
    return {
      ...rest,
      warnings,
      rollbackTo: target?.number ?? null,
      file: target?.file ?? null,
      remarks,
    };
  };
  const selectDeployment = async (stack: StackDefinition, file: string | null) => {
    const listSteps = await prepareSteps(store, stack, deployer.createContext(stack.name));
    return (view: View) => ({
      steps: listSteps(view),
      rollbackTo: null,
      file,
      expires: stack.expires ?? null,
      origin: stack.origin,
      localData: stack.localData,
    });
  };
  const selectAbort = (name: string) => (view: View) => {
    if (listStackRevisions(view, name).length === 0) requireServices(view, name);
    requireLevel(view, featureLevels.teams, "shoal stack abort");
    const { target, steps } = planStackAbort(view, name, clock.now());
    const [rollbackTo, file] = [target?.number ?? null, target?.file ?? null];
    const remarks = describeKeptData(view, name, steps, target);
    const warnings = warnAboutRunningSteps(view, name);
    return { steps, rollbackTo, file, remarks, warnings, isAbort: true } as const;
  };
  const writeHistory = (view: View, name: string, revisions: readonly StackRevision[]) => {
    const outcomes = listStackOutcomes(view, revisions, clock.now());
    return revisions.map((revision, index) => {
      const judged = present(outcomes[index], "the outcome of each revision");
      const Edited = revision === revisions.at(-1) && wasEdited(view, revision);
      const Rollout = writeRollout(revision, view, user);
      const Details = Rollout?.Message || describeServices(judged);
      const Advice = revision === revisions.at(-1) && adviseOnStack(view, name, clock.now());
      const VolumeAdvice = adviseOnVolumes(view, revision, revision === revisions.at(-1));
      const extras = {
        ...(Rollout && { Rollout }),
        ...(Advice && { Advice }),
        ...(VolumeAdvice && { VolumeAdvice }),
      };
      return { ...writeRevision(revision, judged.outcome), Details, Edited, ...extras };
    });
  };

  return {
    async plan(stack, planOptions) {
      requireOwnStack(stack.name);
      return await deployer.plan(
        stack.name,
        await selectDeployment(stack, null),
        planOptions,
        stack,
      );
    },
    async review(change, { file, ...rest }) {
      const name = change.kind === "deploy" ? change.stack.name : change.name;
      requireOwnStack(name);
      if (change.kind === "abort") return await deployer.review(name, selectAbort(name), rest);
      if (change.kind === "rollback") {
        return await deployer.review(name, selectRollback(name, change.revision), rest);
      }
      await waitForName(store, clock, name);
      // The images of a draft are not those that will run.
      const { findImageVolumes: _, ...draft } = change.stack;
      const select = await selectDeployment(change.isDraft ? draft : change.stack, file);
      return await deployer.review(name, select, rest, change.isDraft);
    },
    async deploy(stack, { file, ...rest }) {
      requireOwnStack(stack.name);
      await waitForName(store, clock, stack.name);
      return await deployer.deploy(stack.name, await selectDeployment(stack, file), rest);
    },
    async revision(name, number) {
      requireOwnStack(name);
      return await store.readAll((view) => describeRevision(view, name, number));
    },
    async planRollback(name, revision, planOptions) {
      requireOwnStack(name);
      return await deployer.plan(name, selectRollback(name, revision), planOptions);
    },
    async rollBack(name, revision, deploymentOptions) {
      requireOwnStack(name);
      return await deployer.deploy(name, selectRollback(name, revision), deploymentOptions);
    },
    async abort(name, deploymentOptions) {
      requireOwnStack(name);
      return await deployer.deploy(name, selectAbort(name), deploymentOptions);
    },
    async promote(name) {
      requireOwnStack(name);
      const { services } = await store.change(name, (view) => {
        requireServices(view, name);
        return promoteStack(view, name, clock.now());
      });
      return { Services: services.map(({ spec }) => spec.name) };
    },
    async history(name) {
      requireOwnStack(name);
      const { view } = await store.linearizedState();
      const revisions = listStackRevisions(view, name);
      if (revisions.length === 0) requireServices(view, name);
      return writeHistory(view, name, revisions);
    },
    latestRevisions: () =>
      store.readAll(function* (view) {
        const latest = new Map<string, RevisionJson>();
        for (const { stack } of view.table("stackRevisions").all()) {
          if (latest.has(stack) || (user !== null && !ownsStack(user, stack))) continue;
          // The outcome of a revision depends on the one before it.
          const revision = writeHistory(view, stack, listStackRevisions(view, stack).slice(-2)).at(
            -1,
          );
          if (revision !== undefined) latest.set(stack, revision);
          yield;
        }
        return latest;
      }),
    async file(name, isExport) {
      requireOwnStack(name);
      return await store.readAll(function* (view) {
        requireServices(view, name);
        const latest = listStackRevisions(view, name).findLast(({ state }) => state === "written");
        if (isExport || latest?.file == null) {
          const { text, warnings } = yield* exportStack(visibleRows(view, user), name);
          return {
            File: text,
            Source: "export",
            Revision: null,
            Drifted: false,
            Warnings: warnings,
          };
        }
        const { file: File, number: Revision } = latest;
        return {
          File,
          Source: "deployed",
          Revision,
          Drifted: hasDrifted(view, latest),
          Warnings: [],
        };
      });
    },
    planService: (reference, spec, planOptions) =>
      deployer.plan(
        null,
        (view) => {
          const { spec: current, previousSpec } = findService(view, reference);
          const { name } = current;
          if (spec === "previous") {
            const earlier = previousSpec ?? current;
            return { steps: [{ kind: "service", name, spec: earlier, origin: "previous" }] };
          }
          if (spec.name !== name) {
            throw failure("not-implemented", "renaming services is not supported");
          }
          return { steps: [{ kind: "service", name, spec, origin: "update" }] };
        },
        planOptions,
      ),
    async serviceHistory(reference) {
      const { view } = await store.linearizedState();
      const service = findService(view, reference);
      const revisions = listServiceRevisions(view, service.id);
      // Each revision stores the outcome of the one before it.
      return revisions.map((revision, index) =>
        writeRevision(
          revision,
          revisions[index + 1]?.previousOutcome ??
            computeOutcome(view, service, revision.spec, clock.now()),
        ),
      );
    },
    async rollBackService(reference, number) {
      const { warnings } = await store.change(reference, (view) => {
        const { id, spec: current } = findService(view, reference);
        const { name } = current;
        const revision = requireRevision(listServiceRevisions(view, id), number, `service ${name}`);
        const spec = withScale(readArchivedSpec(view, revision.spec, number), current);
        const step = { kind: "service", name, spec, origin: "revision" } as const;
        const context = deployer.createContext(null);
        try {
          const { group, action } = decideStep(view, step, context);
          const unchanged = `service ${name} already has the settings of revision ${number}`;
          const revisionSource = { message: "", rollbackTo: number };
          return { group, revisionSource, warnings: action === "none" ? [unchanged] : [] };
        } catch (error) {
          throw describeStepError(error, view, step, context);
        }
      });
      return warnings;
    },
  };
}

function requireServices(view: View, stack: string): void {
  for (const _service of view.table("services").by("stack", stack)) return;
  throw failure("not-found", `nothing found in stack: ${stack}`);
}

function writeRevision(
  revision: ServiceRevision | StackRevision,
  outcome: RevisionOutcome,
): RevisionJson {
  const specs = "spec" in revision ? [revision.spec] : (revision.services ?? []);
  return {
    Revision: revision.number,
    CreatedAt: formatTime(revision.meta.createdAt),
    User: revision.user,
    ...(revision.identity && { Identity: writeIdentity(revision.identity) }),
    Message: revision.message,
    Outcome: outcome,
    Details: "",
    Edited: false,
    RollbackTo: revision.rollbackTo,
    Services: specs.map(({ name, task }) => ({ Name: name, Image: task.container.image })),
  };
}
