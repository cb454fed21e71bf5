/** Runs the commands for the edited project, and shows the judges what came before and after them. */
import {
  dataDirectory,
  editedStack,
  fileFlags,
  findService,
  hostOf,
  type Project,
  renderFiles,
} from "../compose/project.ts";
import type { Operator, RunOptions } from "../operator.ts";
import { recoveryMs } from "../promises.ts";
import type { Outcome, Table, Visit } from "../site.ts";
import { images } from "../stack-file.ts";
import { hasEnded, replicasOf, type Service, type SwarmState } from "../state.ts";
import { isInProgress, readHistory } from "./atomic.ts";
import { listFields } from "./changes.ts";
import {
  type Command,
  checkAnnounced,
  checkUnchanged,
  findHiddenDatabases,
  findHiddenVolumes,
  isRefusal,
  listWrittenVolumes,
  openedSite,
  type Served,
} from "./edits.ts";
import { comparePages, servingMsMax, visit } from "./entry-nodes.ts";

/** It is longer than every `--timeout` of the operator, and the builds and uploads before it. */
const commandMsMax = 180_000;

export const sitePage: Visit = { host: hostOf(editedStack), path: "/" };

export const isDatabase = ({ Spec }: Service): boolean =>
  Spec.TaskTemplate.ContainerSpec.Image.startsWith(images.postgres);

export const assignedPortOf = ({ Endpoint }: Service): number | undefined =>
  Endpoint?.Ports?.[0]?.PublishedPort;

export const dataVolumeOf = (service: Service): string | undefined =>
  listWrittenVolumes(service).find(({ Target }) => Target === dataDirectory)?.Source;

/** The stack at rest. */
interface Observation {
  readonly at: number;
  readonly state: SwarmState;
  readonly served: readonly Served[];
  /** The site's answer to a request without a password, or null if it has no route. */
  readonly status: number | null;
}

/** The commands from one state of rest to the next. */
export class EditSession {
  readonly operator: Operator;
  readonly before: Observation;
  readonly #commands: Command[] = [];
  /** True while a command that has not waited may still be changing the swarm. */
  #isBusy = false;

  private constructor(operator: Operator, before: Observation) {
    this.operator = operator;
    this.before = before;
  }

  static async begin(operator: Operator): Promise<EditSession> {
    return new EditSession(operator, await observe(operator));
  }

  /** Runs a command that may change a stack. */
  async run(line: string, options: RunOptions = {}): Promise<Outcome> {
    const { operator } = this;
    const objects = this.#isBusy ? null : await listObjects(operator);
    const outcome = await operator.run("root", line, {
      ...options,
      timeoutMs: commandMsMax,
      wantsPreamble: true,
    });
    const command = { line, outcome };
    this.#commands.push(command);
    operator.edits.ledger.checkWriters();
    if (!isRefusal(outcome)) {
      this.#isBusy = true;
      this.#checkAnnounced(await operator.look(), this.before.served);
    } else if (objects !== null) checkUnchanged(command, objects, await listObjects(operator));
    return outcome;
  }

  async deploy(
    project: Project,
    flags: readonly string[],
    stack: string = editedStack,
  ): Promise<Outcome> {
    const { edits: book, site } = this.operator;
    const files = renderFiles(project, stack);
    for (const [path, content] of Object.entries(files)) {
      if (book.shownFiles[path] !== content)
        this.operator.note(`cat >${path} <<'EOF'\n${content}EOF`);
    }
    book.shownFiles = files;
    for (const { source, target } of findService(project, "database")?.mounts ?? []) {
      if (target !== dataDirectory) book.misplaced.add(source);
    }
    const directory = await site.provideFolder(editedStack, files);
    const name = stack === editedStack ? [] : [stack];
    const line = ["shoal stack deploy", ...fileFlags(project), ...flags, ...name].join(" ");
    return await this.run(line, { directory });
  }

  /** Waits until the stack is at rest, and judges what the commands have done to it. */
  async end(): Promise<Observation> {
    const after = await observe(this.operator);
    if (after.status === 200) this.operator.edits.openAt = after.at;
    this.#checkAnnounced(after.state, after.served);
    return after;
  }

  #checkAnnounced(state: SwarmState, served: readonly Served[]): void {
    const { before } = this;
    const isOpened = before.status === 401 && this.operator.edits.openAt > before.at;
    const losses = [
      ...findHiddenVolumes(before.state.servicesOf(editedStack), state.servicesOf(editedStack)),
      ...findHiddenDatabases(before.served, served),
      ...(isOpened ? [openedSite] : []),
    ];
    checkAnnounced(losses, this.#commands);
  }
}

/** Describes everything that a deployment can change. */
async function listObjects(operator: Operator): Promise<readonly string[]> {
  const { services, tasks, volumes } = await operator.look();
  const names = async (kind: string) => {
    type Row = { readonly Name?: string; readonly Scope?: string; readonly Spec?: object };
    const rows = await operator.site.get<Row[]>(operator.manager(), `/${kind}s`);
    return rows.flatMap(({ Name, Scope, Spec }) =>
      Scope === "local" ? [] : `${kind} ${Name ?? JSON.stringify(Spec)}`,
    );
  };
  return [
    ...services.flatMap(({ ID, Spec }) =>
      [...listFields(Spec, "Spec")].map(
        (field) => `service ${Spec.Name} ${ID} ${field.join(": ")}`,
      ),
    ),
    ...tasks.flatMap((task) => (hasEnded(task) ? [] : `task ${task.ID} ${task.DesiredState}`)),
    ...volumes.flatMap(({ Name, Services }) => (Services.length > 0 ? `volume ${Name}` : [])),
    ...(await names("network")),
    ...(await names("secret")),
    `revision ${(await readHistory(operator, editedStack))?.at(-1)?.Revision}`,
  ];
}

async function findUnrest(operator: Operator, state: SwarmState): Promise<string | null> {
  operator.edits.ledger.checkWriters();
  const unsettled = state.services.find(
    (service) =>
      state.findDeviation(service) !== null ||
      state.liveTasks(service).length !== replicasOf(service),
  );
  if (unsettled !== undefined) return state.describe(unsettled);
  const stray = state.tasks.find(
    (task) => !hasEnded(task) && state.services.every(({ ID }) => ID !== task.ServiceID),
  );
  if (stray !== undefined) return `task ${stray.ID} of a removed service has not ended`;
  const latest = (await readHistory(operator, editedStack))?.at(-1);
  if (latest && isInProgress(latest)) return JSON.stringify(latest.Rollout);
  // The deployment may have ended only after the state was read.
  const listIds = ({ services, tasks }: SwarmState) => [...services, ...tasks].map(({ ID }) => ID);
  const isSame = listIds(state).join() === listIds(await operator.look()).join();
  return isSame ? null : "services or tasks keep changing";
}

/** Waits until every service is as specified, and checks the rows of each database. */
async function observe(operator: Operator): Promise<Observation> {
  const state = await operator.expect(
    "recovery",
    "an edited project does not come to rest",
    (now) => findUnrest(operator, now),
    recoveryMs,
  );
  const services = state.servicesOf(editedStack);
  const served: Served[] = [];
  for (const service of services.filter(isDatabase)) {
    const volume = dataVolumeOf(service);
    const database = await operator.edits.ledger.verify(() => readTable(operator, service));
    served.push({ database, service: service.Spec.Name, volume });
  }
  const status = await awaitSite(operator, services);
  return { at: operator.site.now(), state, served, status };
}

async function readTable(operator: Operator, service: Service): Promise<Table> {
  let table: Table = { database: "", rows: [] };
  const read = async () => {
    operator.edits.ledger.checkWriters();
    try {
      table = await operator.site.readTable(operator.manager(), assignedPortOf(service) ?? 0);
      return null;
    } catch (error) {
      return `${service.Spec.Name}: ${error}`;
    }
  };
  await operator.expect("edits", "a database does not answer after an edit", read, recoveryMs);
  return table;
}

/** Waits until all nodes serve the site as specified. Returns its status. */
async function awaitSite(operator: Operator, services: readonly Service[]): Promise<number | null> {
  const labels = services.map(({ Spec }) => Spec.Labels).find((one) => one?.["shoal.http"]);
  if (labels === undefined) return null;
  const status = labels["shoal.http.auth"] === undefined ? 200 : 401;
  const findWrongPage = async () => {
    const pages = await Promise.all(
      operator.nodes.map(async (node) => [node, await visit(operator, node, sitePage)] as const),
    );
    return comparePages(new Map(pages), [String(status)]);
  };
  const summary = "an edited site is not served as specified";
  await operator.expect("entry-nodes", summary, findWrongPage, servingMsMax);
  return status;
}
