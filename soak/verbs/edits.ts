/** The verbs that edit a Compose project with a database, and deploy it in the ways that people do. */
import type { SimRandom } from "../../sim/random.ts";
import { present } from "../../src/lib/assert.ts";
import { drawProject, type Edited, editProject } from "../compose/edits.ts";
import {
  databaseCommand,
  dataDirectory,
  editedStack,
  findService,
  hasMistake,
  type Project,
  passwordSecret,
  secondStack,
} from "../compose/project.ts";
import { confirm } from "../judges/commands.ts";
import { dataVolumeOf, EditSession, isDatabase } from "../judges/edit-session.ts";
import { hasReturned, isRefusal, toText } from "../judges/edits.ts";
import { reviveNodes } from "../judges/settle.ts";
import { generalize, lastLine, type Operator, StepSkipped } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { images } from "../stack-file.ts";
import type { SwarmState } from "../state.ts";
import { passwordFile } from "./routes.ts";
import type { Turn, Verb } from "./verb.ts";

const theme = "edits";
const patient = "--timeout 120s";
/** The operator gives up sooner on a deployment that may wait forever. */
const impatient = "--timeout 25s";

const lastVersion = ({ edits }: Operator): Project =>
  present(edits.versions.at(-1), "the last version of the project");

/** An earlier build has neither flag. */
function drawAnswer({ site }: Operator, random: SimRandom): readonly string[] {
  const flags = random.pick([[], [], ["--yes"], ["--fail-on-loss"], ["--quiet"]]);
  return site.isEarlierBuild ? flags.filter((flag) => flag === "--quiet") : flags;
}

function drawFlags(operator: Operator, random: SimRandom): readonly string[] {
  return [
    ...(random.chance(650) ? ["--prune"] : []),
    ...(random.chance(250) ? ["--atomic=false"] : []),
    ...drawAnswer(operator, random),
  ];
}

function edit(operator: Operator, project: Project, random: SimRandom, count: number): Edited {
  const edited = editProject(project, random, count);
  operator.note(`# The operator ${edited.description}.`);
  return edited;
}

function failed(outcome: Outcome): BrokenPromise {
  const summary = `an edited project cannot be deployed: ${generalize(lastLine(outcome))}`;
  return new BrokenPromise("valid-commands", summary, toText(outcome));
}

function mayFail({ edits }: Operator, project: Project): boolean {
  const mounts = findService(project, "database")?.mounts ?? [];
  // PostgreSQL refuses to create a database in a directory that has other files.
  const isMisplaced = mounts.some(
    ({ source, target }) => target === dataDirectory && edits.misplaced.has(source),
  );
  return isMisplaced || hasMistake(project);
}

/** Returns the flags that a refusal advises, or null if it advises none. */
function followAdvice(outcome: Outcome, flags: readonly string[]): readonly string[] | null {
  if (!isRefusal(outcome)) return null;
  if (flags.includes("--fail-on-loss") && /--fail-on-loss/.test(outcome.err))
    return flags.map((flag) => (flag === "--fail-on-loss" ? "--yes" : flag));
  const advised = ["--prune", "--atomic=false"].find(
    (flag) => outcome.err.includes(flag) && !flags.includes(flag),
  );
  return advised === undefined ? null : [...flags, advised];
}

/** Deploys a project, and repeats the command with the flags that each refusal advises. */
async function deployAsAdvised(
  session: EditSession,
  project: Project,
  flags: readonly string[],
): Promise<{ readonly outcome: Outcome; readonly flags: readonly string[] }> {
  const outcome = await session.deploy(project, flags);
  const advised = followAdvice(outcome, flags);
  return advised === null ? { outcome, flags } : await deployAsAdvised(session, project, advised);
}

/** Ends a session whose last deployment has succeeded, and returns the database of that version. */
async function record(session: EditSession, project: Project): Promise<string | undefined> {
  const { state, served } = await session.end();
  const book = session.operator.edits;
  const [wanted, actual] = [
    project.services.map(({ name }) => `${editedStack}_${name}`),
    state.servicesOf(editedStack).map(({ Spec }) => Spec.Name),
  ];
  const hasAll = wanted.every((name) => actual.includes(name));
  confirm(hasAll, "a deployment has succeeded without one of its services", actual.join(" "));
  book.versions.push(project);
  book.isCurrent = actual.length === wanted.length;
  const name = `${editedStack}_${findService(project, "database")?.name}`;
  const database = served.find(({ service }) => service === name)?.database;
  if (database !== undefined) book.homes.set(database, project);
  return database;
}

/** Deploys a version that has worked before, which must succeed whatever the stack's state is. */
async function restore(session: EditSession, project: Project): Promise<string | undefined> {
  session.operator.note("# The operator returns to files that have worked.");
  const { outcome } = await deployAsAdvised(session, project, ["--prune", patient]);
  if (outcome.code !== 0) throw failed(outcome);
  return await record(session, project);
}

/** Ends a session whose deployment has failed after its first write. */
async function recover(session: EditSession, outcome: Outcome, random: SimRandom): Promise<void> {
  const { operator } = session;
  if (hasReturned(outcome)) return void (await session.end());
  operator.edits.isCurrent = false;
  const flags = [patient, ...drawAnswer(operator, random)].join(" ");
  const isAborted =
    random.chance(500) &&
    (await session.run(`shoal stack abort ${flags} ${editedStack}`)).code === 0;
  if (isAborted) await session.end();
  else await restore(session, lastVersion(operator));
}

async function deployEdits({ operator, random }: Turn, count: number): Promise<void> {
  const session = await EditSession.begin(operator);
  const { project, isHarmless } = edit(operator, lastVersion(operator), random, count);
  const isRisky = mayFail(operator, project);
  const drawn = [...drawFlags(operator, random), isRisky ? impatient : patient];
  const { outcome, flags } = await deployAsAdvised(session, project, drawn);
  if (isHarmless && operator.edits.isCurrent && !isRisky && flags !== drawn)
    throw new BrokenPromise("valid-commands", "a harmless edit is refused", drawn.join(" "));
  if (outcome.code !== 0 && !isRisky) throw failed(outcome);
  if (isRefusal(outcome)) await session.end();
  else if (outcome.code !== 0) await recover(session, outcome, random);
  // A server can crash only after the deployment has ended, and a second one can do harm at once.
  else if (hasMistake(project)) await restore(session, lastVersion(operator));
  else await record(session, project);
}

async function rollBack({ operator, random }: Turn): Promise<void> {
  const session = await EditSession.begin(operator);
  const flags = [patient, ...drawAnswer(operator, random)].join(" ");
  const outcome = await session.run(`shoal stack rollback ${flags} ${editedStack}`);
  if (isRefusal(outcome)) return void (await session.end());
  const book = operator.edits;
  book.isCurrent = false;
  if (book.versions.length > 1) book.versions.pop();
  if (outcome.code !== 0)
    throw new BrokenPromise("valid-commands", "an edit is not rolled back", toText(outcome));
  await session.end();
}

/** Something else happens while the managers deploy an edit. */
async function interrupt({ operator, random }: Turn): Promise<void> {
  const { site } = operator;
  const session = await EditSession.begin(operator);
  const base = lastVersion(operator);
  const { project } = edit(operator, base, random, random.between(1, 2));
  if (mayFail(operator, project)) throw new StepSkipped();
  const first = await deployAsAdvised(session, project, [
    ...drawFlags(operator, random),
    "--detach",
  ]);
  if (first.outcome.code !== 0) throw failed(first.outcome);
  operator.edits.isCurrent = false;
  const delayMs = random.pick([0, 500, 2_000, 5_000]);
  operator.note(`sleep ${delayMs / 1_000}`);
  await site.sleep(delayMs);
  const event = random.pick(["colleague", "colleague", "abort", "election"]);
  if (event === "election") {
    const leader = (await operator.look()).leader() ?? operator.manager();
    operator.note(`# The daemon of ${leader} is killed, and its supervisor starts it again.`);
    await site.restartDaemon(leader);
    await reviveNodes(operator);
    return void (await record(session, project));
  }
  if (event === "abort") {
    const outcome = await session.run(`shoal stack abort ${patient} ${editedStack}`);
    if (outcome.code !== 0 && !isRefusal(outcome))
      throw new BrokenPromise("valid-commands", "an edit is not aborted", toText(outcome));
    return void (await session.end());
  }
  // The colleague may not have the first edit.
  const next = edit(operator, random.pick([base, project]), random, 1).project;
  if (mayFail(operator, next)) return void (await record(session, project));
  const { outcome } = await deployAsAdvised(session, next, [
    ...drawFlags(operator, random),
    patient,
  ]);
  if (outcome.code !== 0) throw failed(outcome);
  await record(session, next);
}

async function deploySecondStack({ operator, random }: Turn): Promise<void> {
  const session = await EditSession.begin(operator);
  const project = lastVersion(operator);
  const flags = [...drawFlags(operator, random), project.hasFixedNames ? impatient : patient];
  const outcome = await session.deploy(project, flags, secondStack);
  if (outcome.code !== 0 && !project.hasFixedNames) throw failed(outcome);
  if (!isRefusal(outcome)) await operator.must("root", `shoal stack rm --volumes ${secondStack}`);
  await session.end();
}

/** Returns the running task of a database that has a volume, or ends the step. */
function findServer(state: SwarmState) {
  const service = state.servicesOf(editedStack).find((one) => isDatabase(one) && dataVolumeOf(one));
  const [task] = service === undefined ? [] : state.runningTasks(service);
  if (service === undefined || task === undefined) throw new StepSkipped();
  return { ...state.place(task), service, volume: dataVolumeOf(service) };
}

async function runContainer({ operator }: Turn): Promise<void> {
  const session = await EditSession.begin(operator);
  const { node, service, volume } = findServer(session.before.state);
  // A node that has copied the image for a task may know it only by its ID.
  await operator.site.loadImages([images.postgres], node);
  const flags = `--detach --name stray --network none --volume ${volume}:${dataDirectory}`;
  const line = `docker run ${flags} ${images.postgres} ${databaseCommand.join(" ")}`;
  const { code, err } = await operator.run("root", line, { node });
  await operator.run("root", "docker rm --force stray", { node });
  if (code === 0)
    throw new BrokenPromise("one-writer", "a container starts on the volume of a running database");
  if (!err.includes(service.Spec.Name))
    throw new BrokenPromise("one-writer", "a refused container is not told who writes", err);
  await session.end();
}

/** A server may have rows in its memory that its files have lost, so only the next one shows that. */
async function replaceServer(operator: Operator, drains: boolean): Promise<void> {
  const session = await EditSession.begin(operator);
  const server = findServer(session.before.state);
  const setAvailability = (value: string) =>
    operator.must("root", `docker node update --availability ${value} ${server.node}`);
  if (drains) await setAvailability("drain");
  else {
    operator.note(`# The container of ${server.service.Spec.Name} is killed.`);
    await operator.site.killTask(server);
  }
  const findOldTask = (state: SwarmState) => {
    const running = state.runningTasks(server.service);
    return running.some(({ ID }) => ID !== server.id) ? null : state.describe(server.service);
  };
  await operator.expect("edits", "a database does not start again", findOldTask, recoveryMs);
  await session.end();
  if (drains) await setAvailability("active");
}

export const editVerbs: readonly Verb[] = [
  { name: "deploy-edit", theme, weight: () => 10, run: (turn) => deployEdits(turn, 1) },
  { name: "deploy-two-edits", theme, weight: () => 10, run: (turn) => deployEdits(turn, 2) },
  { name: "interrupt-edit", theme, weight: () => 4, run: interrupt },
  { name: "roll-back-edit", theme, weight: () => 4, run: rollBack },
  { name: "deploy-second-stack", theme, weight: () => 1.5, run: deploySecondStack },
  { name: "run-second-database", theme, weight: () => 1, run: runContainer },
  {
    name: "crash-database",
    theme,
    weight: () => 1,
    run: ({ operator }) => replaceServer(operator, false),
  },
  {
    name: "drain-database",
    theme,
    weight: () => 1,
    run: ({ operator }) => replaceServer(operator, true),
  },
];

export async function deployFirstVersion(operator: Operator, random: SimRandom): Promise<void> {
  operator.site.inbox.clear();
  await operator.site.loadImages([images.server, images.postgres]);
  await operator.must("root", `shoal secret create ${passwordSecret} -`, { input: passwordFile });
  const session = await EditSession.begin(operator);
  const project = drawProject(random);
  const outcome = await session.deploy(project, [patient]);
  if (outcome.code !== 0) throw failed(outcome);
  await record(session, project);
}

/** Reads every database that the project has had from its files, with a new server. */
export async function checkAllDatabases(operator: Operator): Promise<void> {
  const { served } = (await EditSession.begin(operator)).before;
  const hidden = [...operator.edits.homes].filter(([id]) =>
    served.every(({ database }) => database !== id),
  );
  if (served.some(({ volume }) => volume !== undefined)) await replaceServer(operator, false);
  for (const [database, project] of hidden) {
    const session = await EditSession.begin(operator);
    const name = `${editedStack}_${findService(project, "database")?.name}`;
    const renamed = session.before.served.filter(({ service }) => service !== name);
    let found = await restore(session, project);
    // A renamed service takes the volumes of its image over, unless it is created by itself.
    if (found !== database && renamed.some((one) => one.database === found)) {
      await operator.must("root", `shoal service rm ${name}`);
      found = await restore(await EditSession.begin(operator), project);
    }
    if (found === database) continue;
    const details = `these files served database ${database}, and now serve ${found}`;
    throw new BrokenPromise("edits", "hidden data does not return with its files", details);
  }
}
