/** Runs the commands of a Compose project in its folder, and shows their effects to the judges. */
import type { Operator, RunOptions } from "../operator.ts";
import { loopbackPortOf, type ProjectBook, renderProject, type Version } from "../project.ts";
import { recoveryMs } from "../promises.ts";
import type { Outcome } from "../site.ts";
import { replicasOf, type SwarmState } from "../state.ts";
import { readHistory } from "./atomic.ts";
import {
  checkContents,
  checkFolder,
  checkLoopbackPort,
  probes,
  type TaskContent,
} from "./projects.ts";

const probeMsMax = 15_000;
const connectionMsMax = 1_000;

/** Returns a text that no earlier episode has used, because the swarm remembers their builds. */
export const nextEdit = (operator: Operator): string =>
  `release-${operator.nextRelease()}-${operator.site.now()}`;

export const newVersion = (operator: Operator): Version => {
  const edit = nextEdit(operator);
  return { source: `source-${edit}`, files: `files-${edit}` };
};

/** Writes a version to the project's folder, with the scale that `web` has now. */
export async function checkOut(
  operator: Operator,
  { team }: ProjectBook,
  version: Version,
): Promise<RunOptions> {
  const web = (await operator.look()).service(`${team.stack}_web`);
  const files = renderProject(team, version, web === undefined ? 1 : replicasOf(web));
  operator.note(`# The folder ${team.stack} (see soak/project.ts) has ${JSON.stringify(version)}.`);
  return { directory: await operator.site.provideFolder(team.stack, files) };
}

/** Records the outcome of a command that waits for a version, which is null if it has failed. */
export async function recordOutcome(
  operator: Operator,
  project: ProjectBook,
  version: Version | null,
): Promise<void> {
  project.isStarted = true;
  project.hasOpenCommand ||= version === null;
  project.live = project.hasOpenCommand ? null : version;
  // A manager of a sick swarm may not have the latest revision yet.
  if (project.live === null || operator.isDisturbed) return;
  await checkProject(operator, project);
  const latest = (await readHistory(operator, project.team.stack))?.at(-1);
  if (latest !== undefined) project.revisions.set(latest.Revision, project.live);
}

/** Deploys a version without a flaw. Returns null if a sick swarm has not accepted it. */
export async function deployProject(
  operator: Operator,
  project: ProjectBook,
  version: Version,
  flags = "",
): Promise<Outcome | null> {
  const options = await checkOut(operator, project, version);
  project.isStarted = true;
  project.live = null;
  const line = `shoal stack deploy ${flags}`.trim();
  const outcome = await operator.must(project.team.user, line, options);
  await recordOutcome(operator, project, outcome && version);
  return outcome;
}

/** Judges a project whose services are as specified. */
export async function checkProject(operator: Operator, project: ProjectBook): Promise<void> {
  const { site, healthyNodes } = operator;
  const { team, live, ledger } = project;
  let contents: readonly TaskContent[] = [];
  const readTasks = async (state: SwarmState) => {
    const results = await probeTasks(operator, state, team.stack);
    contents = results;
    return results.find(({ isRead }) => !isRead)?.text ?? null;
  };
  const summary = "a running task of a project cannot be entered";
  const state = await operator.expect("valid-commands", summary, readTasks, 2 * probeMsMax);
  if (live !== null) checkContents(live, contents);

  const isOpen = (node: string) =>
    site.request(node, loopbackPortOf(team), "/", connectionMsMax).then(
      () => [node],
      () => [],
    );
  const database = state.service(`${team.stack}_db`);
  if (database === undefined) return;
  checkLoopbackPort(database, (await Promise.all(healthyNodes.map(isOpen))).flat());

  await checkFolder(ledger, async () => {
    let rows = "";
    const read = () =>
      site.request(operator.manager(), team.basePort, "/rows").then((text) => {
        rows = text;
        return null;
      }, String);
    await operator.expect("recovery", "a database does not answer", read, recoveryMs);
    return rows;
  });
}

function probeTasks({ site }: Operator, state: SwarmState, stack: string) {
  const results = (["web", "db"] as const).flatMap((service) => {
    const row = state.service(`${stack}_${service}`);
    return (row === undefined ? [] : state.runningTasks(row)).map(async (task) => {
      const { id, node, containerId } = state.place(task);
      const script = `exec 2>&1; ${probes[service].script}; true`;
      const words = ["docker", "exec", containerId, "sh", "-c", script];
      const call = { user: "root", node, words, timeoutMs: probeMsMax };
      const { code, out, err } = await site.run(call);
      return { service, task: `${id} on ${node}`, text: out + err, isRead: code === 0 };
    });
  });
  return Promise.all(results);
}
