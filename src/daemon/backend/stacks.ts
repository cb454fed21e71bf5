/** The backend operations for plans, deployments and revisions, based on this manager's store. */
import { formatTime } from "../../api/convert/time.ts";
import type { StackBackend } from "../../backend/stacks.ts";
import { failure } from "../../lib/errors.ts";
import { restrictView } from "../../manager/access/visibility.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import { decideStep, listSteps } from "../../manager/stacks/deployment-steps.ts";
import { describeStepError } from "../../manager/stacks/rehearsal.ts";
import {
  computeOutcome,
  listServiceRevisions,
  requireRevision,
  restoreSpec,
} from "../../manager/stacks/service-revisions.ts";
import {
  computeStackOutcome,
  hasDrifted,
  listStackRevisions,
  planStackRollback,
} from "../../manager/stacks/stack-revisions.ts";
import type { RevisionOutcome, ServiceRevision, StackRevision } from "../../model/revision.ts";
import { withScale } from "../../model/spec-comparison.ts";
import type { RevisionJson } from "../../model/stack-plan.ts";
import { notFoundError, ownsStack } from "../../model/user.ts";
import type { View } from "../../store/types.ts";
import { exportStack } from "../stack-export.ts";
import { StackDeployer, type StackDeployerOptions } from "./stack-deployer.ts";

export function createStackBackend(options: StackDeployerOptions): StackBackend {
  const { store } = options;
  const user = store.restrictedUser;
  const deployer = new StackDeployer(options);
  const requireOwnStack = (name: string): void => {
    if (user === null || ownsStack(user, name)) return;
    throw notFoundError(user, `stack ${name} not found`, true);
  };
  const findService = (view: View, reference: string) =>
    lookUp(user === null ? view : restrictView(view, user), "services", reference);
  const selectRollback = (name: string, revision: number | null) => (view: View) => {
    const { target, steps } = planStackRollback(view, name, revision);
    return { steps, rollbackTo: target.number, file: target.file };
  };

  return {
    async plan(stack, planOptions) {
      requireOwnStack(stack.name);
      return await deployer.plan(stack.name, (view) => listSteps(view, stack), planOptions);
    },
    async deploy(stack, { file, ...rest }) {
      requireOwnStack(stack.name);
      const select = (view: View) => ({ steps: listSteps(view, stack), rollbackTo: null, file });
      return await deployer.deploy(stack.name, select, rest);
    },
    async planRollback(name, revision, planOptions) {
      requireOwnStack(name);
      const select = selectRollback(name, revision);
      return await deployer.plan(name, (view) => select(view).steps, planOptions);
    },
    async rollBack(name, revision, deploymentOptions) {
      requireOwnStack(name);
      return await deployer.deploy(name, selectRollback(name, revision), deploymentOptions);
    },
    async history(name) {
      requireOwnStack(name);
      const { view } = await store.linearizedState();
      const revisions = listStackRevisions(view, name);
      if (revisions.length === 0) requireServices(view, name);
      return writeRevisions(revisions, (latest) => computeStackOutcome(view, latest));
    },
    async file(name, isExport) {
      requireOwnStack(name);
      return await store.readAll(function* (view) {
        requireServices(view, name);
        const latest = listStackRevisions(view, name).findLast(({ state }) => state === "written");
        if (isExport || latest?.file == null) {
          const { text, warnings } = yield* exportStack(view, name);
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
          if (spec.name !== findService(view, reference).spec.name) {
            throw failure("not-implemented", "renaming services is not supported");
          }
          return [{ kind: "service", name: spec.name, spec, origin: "update" }];
        },
        planOptions,
      ),
    async serviceHistory(reference) {
      const { view } = await store.linearizedState();
      const service = findService(view, reference);
      const revisions = listServiceRevisions(view, service.id);
      return writeRevisions(revisions, ({ spec }) => computeOutcome(view, service, spec));
    },
    async rollBackService(reference, number) {
      const { warnings } = await store.change(reference, (view) => {
        const { id, spec: current } = findService(view, reference);
        const { name } = current;
        const revision = requireRevision(listServiceRevisions(view, id), number, `service ${name}`);
        const spec = withScale(restoreSpec(view, revision.spec, number), current);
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

/** Each revision stores the outcome of the one before it. The latest outcome is computed. */
function writeRevisions<R extends ServiceRevision | StackRevision>(
  revisions: readonly R[],
  computeLatestOutcome: (latest: R) => RevisionOutcome,
): readonly RevisionJson[] {
  return revisions.map((revision, index) => {
    const specs = "spec" in revision ? [revision.spec] : (revision.services ?? []);
    return {
      Revision: revision.number,
      CreatedAt: formatTime(revision.meta.createdAt),
      User: revision.user,
      Message: revision.message,
      Outcome: revisions[index + 1]?.previousOutcome ?? computeLatestOutcome(revision),
      RollbackTo: revision.rollbackTo,
      Services: specs.map(({ name, task }) => ({ Name: name, Image: task.container.image })),
    };
  });
}
