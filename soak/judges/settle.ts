/**
 * Ends all faults, and brings the swarm back to its specs in the way that an operator would: by
 * waiting, by following the advice of `shoal service explain`, and by correcting its own mistakes.
 */

import type { StackBook } from "../book.ts";
import { releaseAll, repairStackFile } from "../edits.ts";
import { commandName, generalize, isReading, type Operator } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { listRouteLabels, renderStackFile } from "../stack-file.ts";
import {
  findFlaw,
  hasEnded,
  isJob,
  portOf,
  releaseOf,
  replicasOf,
  type Service,
  type SwarmState,
  stackOf,
} from "../state.ts";
import { type Explained, hasPlaceholder, listOffers } from "./advice.ts";
import { findOpenRollout } from "./atomic.ts";
import { checkEntryNodes } from "./entry-nodes.ts";
import { checkImageCopies } from "./image-copies.ts";
import { checkOut, checkProject, newVersion } from "./project-session.ts";
import { checkWriters } from "./rows.ts";
import { checkUserNamespaces } from "./user-namespaces.ts";

/** An automatic rebalance pauses between two rounds of moves, and the API does not show that. */
const rebalancePauseMs = 1_500;
/** A node whose session was cut is listed as ready until its heartbeats are overdue. */
const silenceDetectionMs = 5_000;

/** The time for replacing a lost task on a healthy swarm, including the longest restart delay. */
const healingMsMax = 60_000;

interface Verdict extends Explained {
  readonly ID: string;
  readonly State: string;
  readonly Summary: string;
  readonly Error: string;
  readonly Advice: string;
}

/** The verdicts that wait for an operator, and how long the operator watches each before it acts. */
const patienceMs: Readonly<Record<string, number>> = {
  held: 1_000,
  "update-failed": 0,
  "given-up": 0,
  failed: 0,
  "crash-loop": 3_000,
  waiting: 3_000,
};
const actionsMax = 5;
/** A service with no good version to return to waits for a deployment if a fault or a rollback ends its release. */
const needsDeploymentPattern =
  /no version has passed|outcome unknown|did not (start|finish) within|fits on no node|failure of revision|paused due to (failure of (job|the release)|a user's rollback)/;
const dataLossPattern = /^shoal volume (promote|restore|forget|adopt)/;

export async function healAll(operator: Operator): Promise<void> {
  for (const [node, fault] of operator.faults) {
    operator.note(`shoal machine ${fault === "kill" ? "start" : "heal"} ${node}`);
    await operator.site.heal(node, fault);
    operator.faults.delete(node);
  }
}

/** Returns the state of a swarm in which everything is as specified. */
export async function settle(operator: Operator): Promise<SwarmState> {
  if (operator.isSettled) return await operator.look();
  await healAll(operator);
  operator.note("# The operator waits until all services are as specified.");
  await reviveNodes(operator);
  for (const { team, file } of operator.books) {
    if (file?.migration?.isBroken) await expectHealing(operator, team.stack);
  }
  await new Recovery(operator).run();
  const state = await awaitRest(operator);
  await checkServing(operator, state.services);
  await checkEntryNodes(operator);
  await checkUserNamespaces(operator);
  await checkImageCopies(operator);
  for (const book of operator.books) await checkData(operator, book, state);
  for (const project of operator.startedProjects) {
    await checkProject(operator, project);
    project.hasOpenCommand = false;
  }
  operator.requests.check(state);
  operator.requests.cover(state);
  operator.healing.cover(state);
  operator.runs.check();
  operator.runs.forgetRequests();
  for (const book of operator.books) book.wasRemoved = false;
  operator.isDisturbed = false;
  operator.isSettled = true;
  return state;
}

/** Waits until the stack's servers have their tasks again. All nodes must be healthy. */
export async function expectHealing(
  operator: Operator,
  stack: string,
  lostTaskId?: string,
): Promise<void> {
  const summary = "a service lacks tasks while its new version is held back";
  const findShortage = (state: SwarmState) =>
    operator.healing.findShortage(state, stack, lostTaskId);
  await operator.expect("healing", summary, findShortage, healingMsMax);
}

export async function reviveNodes(operator: Operator): Promise<void> {
  const undetectedMs = operator.cutAt + silenceDetectionMs - operator.site.now();
  if (undetectedMs > 0) await operator.site.sleep(undetectedMs);
  const findSickNode = async ({ nodes }: SwarmState) => {
    for (const { Description, Spec, Status, ManagerStatus } of nodes) {
      const name = Description.Hostname;
      const isManager = operator.site.managers.includes(name);
      if (Spec.Availability !== "active") {
        await operator.run("root", `docker node update --availability active ${name}`);
        return `${name} is not active`;
      }
      if (Status.State !== "ready" || Status.Conditions !== undefined) {
        return `${name}: ${JSON.stringify(Status)}`;
      }
      if (isManager && ManagerStatus?.Reachability !== "reachable") return `${name} is unreachable`;
      // The other managers may not have noticed yet that its daemon is restarting.
      const isSilent =
        isManager && (await operator.site.get(name, "/nodes").catch(() => null)) === null;
      if (isSilent) return `the API of ${name} does not respond`;
    }
    return null;
  };
  await operator.expect("recovery", "a healed node does not recover", findSickNode, recoveryMs);
}

function awaitRest(operator: Operator): Promise<SwarmState> {
  let taskIds = "";
  let changedAt = 0;
  const findActivity = async (state: SwarmState) => {
    const ids = state.tasks.map(({ ID }) => ID).join();
    if (ids !== taskIds) [taskIds, changedAt] = [ids, operator.site.now()];
    const mayMove =
      state.services.some(({ Spec }) => Spec.Labels?.["shoal.rebalance"] === "auto") &&
      operator.site.now() - changedAt < rebalancePauseMs;
    const unrest = findUnrest(state) ?? (mayMove ? "tasks keep being created" : null);
    return (
      unrest ?? (await findOpenSwitch(operator, state)) ?? (await findOpenRollout(operator, state))
    );
  };
  return operator.expect("recovery", "the swarm does not come to rest", findActivity, recoveryMs);
}

/**
 * A change after a blue-green switch resets the update status, and waits until the old tasks are
 * removed. The old and the new tasks can add up to the new number of replicas meanwhile, and only
 * the verdict tells them apart.
 */
async function findOpenSwitch({ site }: Operator, state: SwarmState): Promise<string | null> {
  const candidates = state.services.filter(
    ({ Spec, UpdateStatus }) =>
      Spec.Labels?.["shoal.canary"] !== undefined && UpdateStatus === undefined,
  );
  if (candidates.length === 0) return null;
  const verdicts = await site
    .get<Verdict[]>(state.leader() ?? "", "/shoal/v1/services/health")
    .catch(() => []);
  const service = candidates.find(({ ID }) =>
    verdicts.some((verdict) => verdict.ID === ID && verdict.State === "starting"),
  );
  return service === undefined ? null : state.describe(service);
}

function findUnrest(state: SwarmState): string | null {
  const busy = state.volumes.find(
    ({ Transfer, State, Backup }) =>
      Transfer !== null || State === "activating" || Backup?.Job != null || Backup?.QueuedJobID,
  );
  if (busy !== undefined) return `volume ${busy.Name} is ${busy.State}: ${busy.Notice}`;
  const servers = state.services.filter((service) => !isJob(service));
  for (const service of servers) {
    const isResting = state.liveTasks(service).length === replicasOf(service);
    if (!isResting || state.findDeviation(service) !== null) return state.describe(service);
  }
  const orphan = state.tasks.find(
    (task) => !hasEnded(task) && !state.services.some(({ ID }) => ID === task.ServiceID),
  );
  return orphan === undefined ? null : `task ${orphan.ID} of a removed service has not ended`;
}

/** Returns a problem unless the service answers with its release through every healthy node. */
export async function findWrongAnswer(
  operator: Operator,
  service: Service,
): Promise<string | null> {
  const port = portOf(service);
  if (port === undefined || replicasOf(service) === 0) return null;
  const release = releaseOf(service.Spec.TaskTemplate);
  for (const node of operator.healthyNodes) {
    const answer = await operator.site.request(node, port, "/").catch(String);
    if (answer !== release) {
      return `${service.Spec.Name} has release ${release}, but port ${port} of ${node} answers: ${answer}`;
    }
  }
  return null;
}

async function checkServing(operator: Operator, services: readonly Service[]): Promise<void> {
  for (const service of services) {
    const summary = "a service is running, but does not answer with its release";
    await operator.expect("recovery", summary, () => findWrongAnswer(operator, service), 30_000);
  }
}

/** Reads a file of a stack's database through its port. */
export async function readData(operator: Operator, book: StackBook, file: string): Promise<string> {
  let text = "";
  const read = async () => {
    try {
      text = await operator.site.request(operator.manager(), book.team.basePort, `/${file}`);
      return null;
    } catch (error) {
      return String(error);
    }
  };
  await operator.expect("recovery", "a database does not answer", read, recoveryMs);
  return text;
}

export async function checkData(
  operator: Operator,
  book: StackBook,
  state: SwarmState,
): Promise<void> {
  const database = state.services.find((service) => portOf(service) === book.team.basePort);
  if (database === undefined || replicasOf(database) === 0) return;
  const writers = await readData(operator, book, "writers");
  const reported = writers.startsWith(book.reportedWriters) ? book.reportedWriters : "";
  book.reportedWriters = writers;
  checkWriters(writers.slice(reported.length));
  book.reportedWriters = reported;
  // A running database still has the files of a directory that was deleted.
  if (book.isDataDestroyed) book.ledger.allowLoss();
  await book.ledger.verify(() => readData(operator, book, "rows"));
  if (book.isDataDestroyed) book.ledger.allowLoss();
}

/** Such a service can be as specified, but its users complain. */
const answersErrors = (service: Service) => findFlaw(service) === "errors";

/** Follows each service that is not as specified, until it is. */
class Recovery {
  readonly #operator: Operator;
  /** Each service's verdict, and when it began. */
  readonly #verdicts = new Map<string, { readonly state: string; readonly since: number }>();
  /** What the operator has done for each service. */
  readonly #actions = new Map<string, string[]>();
  #deadline: number;

  constructor(operator: Operator) {
    this.#operator = operator;
    this.#deadline = operator.site.now() + recoveryMs;
  }

  async run(): Promise<void> {
    const operator = this.#operator;
    for (;;) {
      const state = await operator.look();
      operator.requests.check(state);
      const deviant = state.services.filter(
        (service) => state.findDeviation(service) !== null || answersErrors(service),
      );
      if (deviant.length === 0) return;
      let hasActed = false;
      for (const service of deviant) hasActed ||= await this.#attend(service, state);
      if (hasActed) this.#deadline = operator.site.now() + recoveryMs;
      else if (operator.site.now() >= this.#deadline) await this.#giveUp(deviant, state);
      await operator.pause(this.#deadline - recoveryMs);
    }
  }

  async #readVerdict({ ID }: Service): Promise<Verdict | null> {
    const { site } = this.#operator;
    const verdicts = await site
      .get<Verdict[]>(this.#operator.manager(), "/shoal/v1/services/health")
      .catch(() => []);
    return verdicts.find((verdict) => verdict.ID === ID) ?? null;
  }

  /**
   * Returns the commands of a verdict, and of those to which it refers. A service that is not as
   * specified is left out, because the operator attends to it separately.
   */
  async #readAdvice(verdict: Verdict, state: SwarmState): Promise<readonly string[]> {
    const lines = new Set(findCommands(verdict));
    for (const line of lines) {
      const other = state.service(/^shoal service explain (\S+)$/.exec(line)?.[1] ?? "");
      if (other === undefined || state.findDeviation(other) !== null) continue;
      const next = await this.#readVerdict(other);
      for (const command of next === null ? [] : findCommands(next)) lines.add(command);
    }
    return [...lines];
  }

  /** Returns true if it has changed the swarm. */
  async #attend(service: Service, state: SwarmState): Promise<boolean> {
    const { site, books } = this.#operator;
    const verdict = await this.#readVerdict(service);
    if (verdict === null) return false;
    const seen = this.#verdicts.get(service.ID);
    const since = seen?.state === verdict.State ? seen.since : site.now();
    this.#verdicts.set(service.ID, { state: verdict.State, since });
    const patience = answersErrors(service) ? 3_000 : patienceMs[verdict.State];
    if (site.now() - since < (patience ?? Number.POSITIVE_INFINITY)) return false;

    const book = books.find(({ team }) => team.stack === stackOf(service));
    const actions = this.#actions.get(service.ID) ?? [];
    this.#actions.set(service.ID, actions);
    const advised = await this.#readAdvice(verdict, state);
    const remedy = advised.find((line) => !isReading(line) && isAcceptable(line, verdict, book));
    const hasFlaw = findFlaw(service) !== null || needsDeploymentPattern.test(verdict.Error);
    if (actions.length >= actionsMax || (remedy === undefined && !hasFlaw)) return false;
    this.#verdicts.delete(service.ID);
    await this.#operator.must("root", `shoal service explain ${service.Spec.Name}`);
    for (const line of advised.filter(isReading)) {
      await this.#operator.must("root", line);
    }
    // A service with a flaw gets the advice once, and then a correction.
    if (remedy !== undefined && !(hasFlaw && (actions.length > 0 || verdict.State === "held"))) {
      actions.push(remedy);
      if (dataLossPattern.test(remedy) && book !== undefined) {
        book.mayReplaceData();
        book.isDataDestroyed = false;
      }
      await followAdvice(this.#operator, remedy, book);
    } else {
      actions.push("a correction");
      await correct(this.#operator, service, book, state);
    }
    return true;
  }

  async #giveUp(deviant: readonly Service[], state: SwarmState): Promise<never> {
    const [service] = deviant.filter((one) => findFlaw(one) === null).concat(deviant);
    if (service === undefined) throw new Error("no service deviates");
    const verdict = await this.#readVerdict(service);
    const { out } = await this.#operator.run("root", `shoal service explain ${service.Spec.Name}`);
    const action = this.#actions.get(service.ID)?.findLast((line) => line !== "a correction");
    const summary =
      action === undefined
        ? `a service stays "${verdict?.State}" without a command that helps: ${generalize(verdict?.Error ?? "")}`
        : `a service stays "${verdict?.State}" after the advised "${commandName(action)}"`;
    const details = [state.findDeviation(service), out, state.describe(service)].join("\n");
    throw new BrokenPromise("recovery", summary, details);
  }
}

/**
 * A restore that could mean several snapshots prints a command for each, and the operator takes the
 * first. If a lowered quota refuses the earlier version, the operator lifts it.
 */
async function followAdvice(
  operator: Operator,
  remedy: string,
  book: StackBook | undefined,
): Promise<void> {
  const line = remedy.replace(/^\S+ service (update|rollback|scale)/, "$& -d");
  const { code, err } = await operator.run("root", line);
  const choice = /"(shoal volume restore \S+ --at \w+)"/.exec(err)?.[1];
  if (code !== 0 && choice !== undefined) await operator.run("root", choice);
  if (code !== 0 && book !== undefined && /shoal quota set/.test(err))
    await liftQuota(operator, book);
}

async function liftQuota(operator: Operator, book: StackBook): Promise<void> {
  if (book.tasksMax === null) return;
  const removal = await operator.run("root", `shoal quota rm ${book.team.stack}`);
  if (removal.code === 0) book.tasksMax = null;
}

/** Returns the commands of a verdict that have no placeholder. */
function findCommands(verdict: Verdict): readonly string[] {
  // A healthy service's summary may say how to stop a step that is still running.
  if (verdict.State === "healthy" && verdict.Advice === "") return [];
  return listOffers(verdict)
    .map(({ line }) => line)
    .filter((line) => !hasPlaceholder(line));
}

/** The operator gives up no data that it has not destroyed itself, and lets transfers finish. */
function isAcceptable(
  line: string,
  { Error: cause }: Verdict,
  book: StackBook | undefined,
): boolean {
  if (dataLossPattern.test(line)) return book?.isDataDestroyed === true && /missing/.test(cause);
  return !/volume abort|node (rm|fence)|volume rm/.test(line);
}

async function correct(
  operator: Operator,
  service: Service,
  book: StackBook | undefined,
  state: SwarmState,
): Promise<void> {
  const name = service.Spec.Name;
  const project = operator.startedProjects.find(({ team }) => team.stack === stackOf(service));
  if (project !== undefined) {
    const options = await checkOut(operator, project, newVersion(operator));
    project.live = null;
    return void (await operator.run(project.team.user, "shoal stack deploy --detach", options));
  }
  if (book?.file == null) return void (await operator.run("root", `docker service rm ${name}`));
  if (findFlaw(service) === "second-writer") {
    return void (await operator.run("root", `docker service scale -d ${name}=1`));
  }
  const { team } = book;
  await liftQuota(operator, book);
  const release = operator.nextRelease();
  if (book.file.migration?.isBroken) book.file = releaseAll(book.file, { release });
  book.file = repairStackFile(book.file, release, ({ flaw }, short) => {
    const current = state.service(`${team.stack}_${short}`);
    return flaw !== null || (current !== undefined && findFlaw(current) !== null);
  });
  book.rejected.clear();
  operator.requests.routes.announce(team.stack, listRouteLabels(team, book.file));
  const input = renderStackFile(team, book.file, operator.site.provideFile);
  const flags = `--detach --prune --resolve-image never --message 'release ${release}'`;
  await operator.run("root", `shoal stack deploy ${flags} -c - ${team.stack}`, { input });
}
