/** Follows the record of a deployment. The leader decides, so an interrupted command changes nothing. */

import { reportWarning } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { command, type Message, named, say, withCode } from "../../../lib/advice.ts";
import type { CauseCode } from "../../../lib/cause-codes.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { adviseOnExecError } from "../../../model/exec-advice.ts";
import { toRestoreReason } from "../../../model/status-text.ts";
import type { TaskJson } from "../../../specs/engine-types.ts";
import { isActivePhase } from "../model/rollout.ts";
import { describeSnapshots } from "../model/rollout-text.ts";
import type { DeploymentRecordJson, RevisionJson, RolloutJson } from "../model/stack-plan.ts";
import { createRolloutReader } from "./earlier-rollouts.ts";
import {
  type Culprit,
  describeTimeout,
  explainProblems,
  findCulprit,
  readDiagnosis,
  replaced,
  withMeaning,
} from "./failure.ts";
import type { ServiceProgress } from "./progress.ts";
import { DeploymentFailure, type FailureDetails, type WaitEnd } from "./report/events.ts";
import { requireWorkingRoutes } from "./rollback-report.ts";
import { fetchHistory, type StackState, selectMigrations } from "./stack-state.ts";
import { searchLastLines } from "./task-output.ts";
import {
  beginUpdate,
  listProgress,
  readPatiently,
  type StackGoal,
  waitForServices,
} from "./wait.ts";
import type { Wait } from "./wait-context.ts";

/** The causes that the phase of a failure tells. */
const phaseCodes: Readonly<Record<string, CauseCode>> = {
  images: "pull-failed",
  steps: "migration-failed",
};

interface Observation {
  readonly history: readonly RevisionJson[];
  readonly revision: RevisionJson;
  readonly record: DeploymentRecordJson;
  readonly state: StackState;
  readonly members: readonly ServiceProgress[];
  readonly others: readonly ServiceProgress[];
  /** Set if the leader undoes the deployment after a failure. */
  readonly atomic: RolloutJson | undefined;
}

/** Throws the same errors as `waitForServices`. */
export async function waitForDeployment(
  wait: Wait,
  number: number,
  goal: StackGoal,
): Promise<WaitEnd> {
  const { cli, stack, report } = wait;
  const readRollout = createRolloutReader(cli.now);
  for (;;) {
    const seen = await observe(wait, number, goal, readRollout);
    const { record, members, atomic } = seen;
    await showProgress(wait, seen, goal);
    const outcome = record.Result?.Outcome;
    const known = { state: seen.state, since: goal.kind === "deploy" ? goal.since : undefined };
    if (outcome === "deployed") return await waitForOthers(wait, seen, goal);
    if (atomic && record.Failure !== null) throw await followFailure(wait, seen, atomic);
    if (outcome !== undefined && record.Failure === null) throw describeReplacement(wait, seen);
    if (outcome !== undefined || record.Hold === "failure" || (record.Hold === "user" && !atomic)) {
      const verdict = outcome === undefined && record.Hold === "user" ? "paused" : "failed";
      const services = listCauses(seen);
      throw await explainProblems(wait, { ...known, verdict, services, recorded: record.Failure });
    }
    if (record.Hold === "promotion" && goal.kind === "deploy") {
      const { text } =
        say`To continue or undo the whole deployment, run ${command("stack promote", stack)} or ${command("stack abort", stack)}`;
      if (atomic) report.say("advice", { kind: "remark", text });
      return "held";
    }
    if (cli.now() >= wait.deadline) {
      const pending = members.filter(({ state }) => state !== "done");
      if ((!atomic || record.Hold === "user") && pending.length > 0) {
        throw await explainProblems(wait, { ...known, verdict: "timeout", services: pending });
      }
      const message = say`stack ${named("stack", stack)} ${describeTimeout(wait)}: revision ${number} is in the phase "${record.Phases.at(-1)?.Name ?? ""}", and the managers continue it; repeat the command to wait again or, if the stack ran before, run ${command("stack abort", stack)}`;
      throw failure("unavailable", withCode("wait-timeout", message));
    }
    await wait.follower.pause();
  }
}

async function observe(
  wait: Wait,
  number: number,
  goal: StackGoal,
  readRollout: ReturnType<typeof createRolloutReader>,
): Promise<Observation> {
  const { stack, follower } = wait;
  const [history, state] = await readPatiently(wait, async () => {
    const rows = await follower.readHistory().catch((error: unknown) => {
      if (!(error instanceof DaemonError) || error.status !== 404) throw error;
      throw failure("not-found", `stack ${stack} was removed during its deployment`);
    });
    return [rows, await follower.readState()] as const;
  });
  const revision = history.find((one) => one.Revision === number);
  const earlier = state.services.filter(
    ({ UpdateStatus }) =>
      Date.parse(UpdateStatus?.CompletedAt ?? "") <= Date.parse(revision?.CreatedAt ?? ""),
  );
  const acceptsRollback = (name: string) =>
    goal.kind === "rollback" || earlier.some(({ Spec }) => Spec.Name === name);
  const all = listProgress(state, goal, acceptsRollback);
  const record = revision?.Deployment ?? (revision?.Rollout && readRollout(revision.Rollout, all));
  if (revision === undefined || record === undefined) throw replaced(stack, number);
  const names = new Set(record.Members.map(({ Name }) => Name));
  return {
    history,
    revision,
    record,
    state,
    members: all.filter(({ name }) => names.has(name)),
    others: all.filter(({ name }) => !names.has(name)),
    atomic: revision.Rollout?.IsRestoration ? undefined : revision.Rollout,
  };
}

/** Also names the phases that have passed between two polls. */
async function showProgress(wait: Wait, seen: Observation, goal: StackGoal): Promise<void> {
  const { report } = wait;
  const { revision, record, state, members, others, atomic } = seen;
  const showSteps = () =>
    readPatiently(wait, () => report.showSteps(state.services, revision.CreatedAt));
  const reached = new Set<string>(record.Phases.map(({ Name }) => Name));
  const isMember = (name = "") => record.Members.some(({ Name }) => Name === name);
  const hasWork = {
    images: record.Members.length > 0,
    backup: true,
    steps: selectMigrations(state.services).some(({ Spec }) => isMember(Spec.Name)),
    update: true,
  };
  if (goal.kind === "deploy" && goal.isUnchanged && record.Result === null) {
    report.say("joined", { kind: "joined", members: record.Members.map(({ Name }) => Name) });
  }
  if (!atomic) beginUpdate(wait, goal);
  for (const { Name, StartedAt: managerTime } of atomic ? record.Phases : []) {
    if (!Object.hasOwn(hasWork, Name)) continue;
    const phase = Name as keyof typeof hasWork;
    // A first deployment that has failed may already have lost its services.
    const hasFailed = record.Failure !== null && phase === findLastPhase(record);
    if (hasWork[phase] || hasFailed) report.say(phase, { kind: "phase", name: phase, managerTime });
    for (const { Volume, ID } of phase === "backup" ? (atomic?.Snapshots ?? []) : []) {
      const text = `Volume ${Volume} has the snapshot ${ID.slice(0, 8)}`;
      report.say(`volume ${Volume}`, { kind: "remark", text });
    }
    if (phase === "steps") await showSteps();
  }
  if (goal.kind === "deploy" && (!atomic || record.Failure !== null)) await showSteps();
  if (atomic && (record.Failure !== null || !(reached.has("steps") || reached.has("update"))))
    return;
  // An unchanged service does not decide the outcome, but may be the cause of a wait.
  const shown = others.filter(({ name, state }) => state !== "done" || report.hasShown(name));
  report.showProgress([...members.filter(({ isQueued }) => !isQueued), ...shown]);
  report.showWarnings(state);
}

function findLastPhase({ Phases }: DeploymentRecordJson): string | undefined {
  return Phases.findLast(({ Name }) => Name !== "failing")?.Name;
}

/** Only an atomic deployment ends without waiting for the services that it has not changed. */
async function waitForOthers(wait: Wait, seen: Observation, goal: StackGoal): Promise<WaitEnd> {
  const { cli } = wait;
  const { revision, record, members, others, atomic } = seen;
  const isJob = (name: string) =>
    seen.state.services.some(
      ({ Spec, JobStatus }) => Spec.Name === name && JobStatus !== undefined,
    );
  for (const { name, state, text } of members) {
    if (state === "done" || isJob(name)) continue;
    const message = say`service ${named("service", name)} was deployed, but is no longer ready: ${text}; see ${command("service explain", name)}`;
    reportWarning(cli, "service-not-ready", message, "");
  }
  if (!atomic || goal.kind !== "deploy") {
    const judged = { number: revision.Revision, names: record.Members.map(({ Name }) => Name) };
    return await waitForServices(wait, goal, judged);
  }
  for (const { name, text } of others.filter(({ state }) => state !== "done")) {
    const message = say`service ${named("service", name)} was not changed, and is not ready: ${text}; see ${command("service explain", name)}`;
    reportWarning(cli, "service-not-ready", message, "");
  }
  if (revision.VolumeAdvice !== undefined) {
    reportWarning(
      cli,
      "task-warning",
      `a task has failed at its first start; ${revision.VolumeAdvice}`,
    );
  }
  return "converged";
}

/** Returns the services that have stopped the deployment, with the record's cause first. */
function listCauses({ record: { Failure }, members }: Observation): readonly ServiceProgress[] {
  const failed = members.filter(({ state }) => state === "failed");
  return failed.toSorted(
    (a, b) => Number(b.name === Failure?.Service) - Number(a.name === Failure?.Service),
  );
}

/** Waits until the stack has returned, and returns the error. */
async function followFailure(wait: Wait, seen: Observation, atomic: RolloutJson): Promise<Error> {
  const { cli, stack, report } = wait;
  const { record, revision, state } = seen;
  const { Revision: number, CreatedAt } = revision;
  const { Task, Message: message, Snapshots } = atomic;
  const migrated = await listMigrated(wait, state, CreatedAt);
  report.say("failure", { kind: "failing", message });
  const culprit = await findCulprit(wait, state, record.Failure, CreatedAt);
  const undoing = await followRestoration(wait, number).catch((error: unknown) => {
    if (!(error instanceof ShoalError)) throw error;
    const text = `its return to the last good revision has not finished: ${errorMessage(error)}`;
    return { text, revision: null };
  });
  const kept = `The release steps and jobs of ${migrated.join(", ")} that have succeeded are not undone.`;
  const notes = [
    ...(migrated.length > 0 ? [kept] : []),
    ...describeSnapshots(Snapshots),
    ...[adviseOnExecError(message) ?? []].flat(),
  ];
  // The commands depend on the services that the rollback has left.
  const history = await fetchHistory(cli, stack).catch(() => []);
  const volumeAdvice = history.find(({ Revision }) => Revision === number)?.VolumeAdvice ?? [];
  const detail =
    Task === null && culprit && !message.includes(culprit.error) ? `: ${culprit.error}` : "";
  const cause = [message + detail, volumeAdvice].flat().join("; ");
  const service = record.Failure?.Service || (Task?.Service ?? null);
  const code = phaseCodes[findLastPhase(record) ?? ""] ?? "deployment-failed";
  const diagnosis = readDiagnosis(record.Failure);
  // A task that could not be started has written nothing.
  const logs = await findLogs(wait, diagnosis.code === "start-failed" ? null : culprit);
  const actions = diagnosis.actions.filter(({ target }) => target?.kind !== "task");
  const advice = withMeaning(
    say`stack ${named("stack", stack)} failed: ${cause}; ${undoing.text}`,
    [
      { ...diagnosis, actions },
      withCode(
        code === "pull-failed" ? code : (culprit?.code ?? code),
        service === null ? "" : named("service", service),
      ),
      logs.command,
      command("stack history", stack),
    ],
  );
  return new DeploymentFailure("failed-precondition", advice, {
    cause,
    service,
    task: culprit?.task ?? null,
    output: logs.output,
    undoing,
    notes,
  });
}

/** Returns the last lines of a task after the rollback, and a command that can still print them. */
async function findLogs(
  wait: Wait,
  culprit: Culprit | null,
): Promise<{ readonly output: readonly string[]; readonly command: Message }> {
  const { task, service, output = [] } = culprit ?? {};
  if (!task || !service) return { output, command: "" };
  if (await exists(wait, task.id)) {
    return { output, command: command("service logs", { kind: "task", name: task.id }) };
  }
  const found = await searchLastLines(wait.cli, task.id, service);
  if (found.length === 0) return { output, command: "" };
  const flags = ["--task", task.id];
  return { output: found, command: command("logs", { kind: "service", name: service }, { flags }) };
}

function exists({ cli }: Wait, taskId: string): Promise<boolean> {
  return cli
    .engine()
    .json<TaskJson>("GET", `/tasks/${taskId}`)
    .then(
      ({ DesiredState }) => DesiredState !== "remove",
      () => false,
    );
}

async function followRestoration(
  wait: Wait,
  number: number,
): Promise<NonNullable<FailureDetails["undoing"]>> {
  const { cli, stack, report } = wait;
  for (;;) {
    const history = await readPatiently(wait, () => wait.follower.readHistory());
    const find = (wanted: number) => history.find(({ Revision }) => Revision === wanted);
    const [failed, next] = [find(number)?.Rollout, find(number + 1)];
    const error = failed?.RestoreError || next?.Rollout?.RestoreError;
    if (error) {
      const hasRun = history.some(({ Outcome }) => Outcome === "deployed");
      if (!hasRun && next === undefined) report.say("restoring", { kind: "no-target" });
      return { text: `it was not rolled back: ${toRestoreReason(error)}`, revision: null };
    }
    if (failed === undefined || (next !== undefined && !next.Rollout?.IsRestoration)) {
      throw replaced(stack, number, next);
    }
    if (next !== undefined && !isActivePhase(next.Rollout?.Phase)) {
      const target = describeTarget(next, history);
      report.say("restoring", { kind: "restoring", target });
      const goal = { kind: "rollback", revision: next.Revision, names: failed.Services } as const;
      await (next.Deployment
        ? waitForDeployment(wait, next.Revision, goal)
        : waitForServices(wait, goal));
      const degradation = await requireWorkingRoutes(cli, stack, next.Revision).then(
        () => "",
        (error: unknown) => `; ${errorMessage(error)}`,
      );
      return { text: `the stack has returned to ${target}${degradation}`, revision: next.Revision };
    }
    if (cli.now() >= wait.deadline)
      throw failure("unavailable", say`see ${command("stack history", stack)}`);
    await wait.follower.pause();
  }
}

/** Returns the names of the services whose steps or jobs have changed something since `since`. */
async function listMigrated(
  { follower }: Wait,
  state: StackState,
  since: string,
): Promise<string[]> {
  const names: string[] = [];
  for (const service of selectMigrations(state.services)) {
    const tasks = await follower.readTasks(service, since).catch(() => []);
    if (tasks.some(({ Status }) => Status.State === "complete"))
      names.push(service.Spec.Name ?? "");
  }
  return names;
}

/** After several failures, the last good revision is itself a rollback, so its origin is named too. */
function describeTarget({ RollbackTo: target }: RevisionJson, history: readonly RevisionJson[]) {
  if (target === null) return "its earlier services";
  const origin = history.reduceRight(
    (number, { Revision, RollbackTo }) => (Revision === number ? (RollbackTo ?? number) : number),
    target,
  );
  return `revision ${target}${origin === target ? "" : ` (the same as revision ${origin})`}`;
}

function describeReplacement({ stack }: Wait, { history, revision }: Observation): ShoalError {
  const { Revision: number, Rollout } = revision;
  if (Rollout?.RestoreError)
    return failure("failed-precondition", escapeLine(Rollout.RestoreError));
  return replaced(
    stack,
    number,
    history.find(({ Revision }) => Revision === number + 1),
  );
}
