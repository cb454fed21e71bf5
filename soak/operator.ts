/**
 * The operator's session with one swarm. Every command passes through it, so it keeps the
 * transcript and applies the judges that hold for all commands.
 */
import { StackBook } from "./book.ts";
import { EditBook } from "./compose/book.ts";
import type { Theme } from "./edits.ts";
import { AlertJudge } from "./judges/alerts.ts";
import { readHistory } from "./judges/atomic.ts";
import { listChanges, type TracedChange } from "./judges/changes.ts";
import { checkWait, DeploymentJudge } from "./judges/deployments.ts";
import { HealingJudge } from "./judges/healing.ts";
import { RequestJudge } from "./judges/requests.ts";
import { RunJudge } from "./judges/runs.ts";
import { checkOtherStacks, checkOutput, checkQuota } from "./judges/teams.ts";
import { listDeploying, traceChange } from "./judges/writers.ts";
import { ProjectBook, projectAdmin, projectDeployer } from "./project.ts";
import { BrokenPromise, type PromiseName, recoveryMs } from "./promises.ts";
import type { Fault, Outcome, Site } from "./site.ts";
import { listFlawed, teams } from "./stack-file.ts";
import { isJob, type Node, type Service, SwarmState, type Task, type Volume } from "./state.ts";

export interface RunOptions {
  readonly input?: string;
  /** The node whose daemon gets the command. The default is a healthy manager. */
  readonly node?: string;
  readonly timeoutMs?: number;
  /** The working directory. */
  readonly directory?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The reasons for which a healthy swarm may refuse a command that `must` runs. */
  readonly unless?: RegExp | undefined;
  readonly wantsPreamble?: boolean;
}

/** Ends a step that the swarm's state or an earlier build does not allow. */
export class StepSkipped extends Error {}

const commandMsMax = 90_000;
/** A sick swarm may leave a command waiting, and the operator then interrupts it. */
const disturbedCommandMsMax = 25_000;
const pollIntervalMs = 400;

export class Operator {
  readonly site: Site;
  readonly themes: ReadonlySet<Theme>;
  readonly books: readonly StackBook[] = teams.map((team) => new StackBook(team));
  readonly projects: Readonly<Record<"deployer" | "admin", ProjectBook>> = {
    deployer: new ProjectBook(projectDeployer),
    admin: new ProjectBook(projectAdmin),
  };
  readonly edits: EditBook = new EditBook();
  readonly requests: RequestJudge = new RequestJudge();
  readonly alerts: AlertJudge;
  readonly runs: RunJudge;
  readonly deployments: DeploymentJudge = new DeploymentJudge();
  readonly healing: HealingJudge = new HealingJudge();
  /** The active fault of each sick node. */
  readonly faults: Map<string, Fault> = new Map();
  /** The nodes that a disaster has taken for good. Each also has an entry in `faults`. */
  readonly lostNodes: Map<string, "destroyed" | "removed"> = new Map();
  /** The commands so far, as a shell script. */
  readonly transcript: string[] = [];
  /** True from a fault until the swarm has settled. */
  isDisturbed = false;
  /** True if no command has changed the swarm since it settled. */
  isSettled = false;
  /** When the network of a node was last cut. */
  cutAt: number = Number.NEGATIVE_INFINITY;
  /** The content of the secret that describes the backup repository. */
  repositoryFile = "";
  hasSwarmBackups = false;
  commandCount = 0;
  onLine: (line: string) => void = () => {};
  #releaseCount = 0;
  #turn = 0;

  constructor(site: Site, themes: ReadonlySet<Theme>) {
    this.site = site;
    this.themes = themes;
    this.alerts = new AlertJudge(!site.isSimulated);
    this.runs = new RunJudge(site.journal);
  }

  get nodes(): readonly string[] {
    return [...this.site.managers, ...this.site.workers];
  }
  get healthyNodes(): readonly string[] {
    return this.nodes.filter((node) => !this.faults.has(node));
  }
  get startedProjects(): readonly ProjectBook[] {
    return Object.values(this.projects).filter(({ isStarted }) => isStarted);
  }

  /** Returns the healthy managers in turn. */
  manager(): string {
    const healthy = this.site.managers.filter((node) => !this.faults.has(node));
    return healthy[this.#turn++ % healthy.length] ?? this.site.managers[0] ?? "";
  }

  nextRelease(): number {
    return ++this.#releaseCount;
  }

  note(line: string): void {
    this.transcript.push(line);
    this.onLine(line);
  }

  /** Records that something other than planned work is about to happen. */
  disturb(): void {
    this.alerts.noteFault(this.site.now());
    this.isDisturbed = true;
    this.isSettled = false;
    this.requests.suspend();
  }

  /** Runs a command whose refusal is acceptable. Single quotes group words. */
  async run(user: string, line: string, options: RunOptions = {}): Promise<Outcome> {
    const book = this.books.find(({ team }) => team.user === user && user !== "root");
    // On a sick swarm, an earlier command that seemed to fail may take effect only now.
    const isJudged = book !== undefined && !this.isDisturbed;
    const beganAt = this.site.now();
    const deploying = isJudged ? await listDeploying(this) : [];
    const before = book && (await this.#listServices());
    const { input, directory, env, wantsPreamble, node = this.manager() } = options;
    const limitMs = this.isDisturbed ? disturbedCommandMsMax : commandMsMax;
    const words = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
    const document = input === undefined ? "" : ` <<'EOF'\n${input.trimEnd()}\nEOF`;
    this.note(`as ${user} ${node} ${line}${document}`);
    this.commandCount += 1;
    if (!isReading(line)) this.isSettled = false;
    this.runs.noteCommand(words, input);
    if (line.startsWith("shoal service abort "))
      this.alerts.noteAbort(words.at(-1) ?? "", this.site.now());
    const timeoutMs = options.timeoutMs ?? limitMs;
    const call = { user, node, words, input, directory, env, timeoutMs, wantsPreamble };
    const stack =
      /^shoal stack (deploy|rollback|abort) .*--(wait|timeout)/.test(line) && words.at(-1);
    const earlier = stack && !this.isDisturbed ? await readHistory(this, stack) : null;
    const outcome = await this.site.run(call);
    if (stack && earlier) checkWait(earlier, (await readHistory(this, stack)) ?? [], outcome);
    if (outcome.code !== 0) this.note(`# exit ${outcome.code}: ${lastLine(outcome)}`);
    if (this.site.isEarlierBuild && /unknown (command|flag)/.test(outcome.err)) {
      throw new StepSkipped();
    }
    if (book === undefined || before === undefined) return outcome;
    checkOutput(book.team, line + (input ?? ""), outcome);
    const after = await this.#listServices();
    if (!isJudged || this.isDisturbed) return outcome;
    const hasWritten = outcome.code === 0 && !isReading(line);
    const suspect = { user, words: hasWritten ? words : [], beganAt, deploying };
    const changes: TracedChange[] = [];
    for (const change of listChanges(before, after)) {
      const canBreak = change.stack !== book.team.stack || book.tasksMax !== null;
      if (canBreak) changes.push(await traceChange(this, change, suspect));
    }
    checkOtherStacks(book.team, changes);
    checkQuota(book.team, book.tasksMax, after, changes);
    return outcome;
  }

  /** Runs a valid command. Returns null if it fails for an acceptable reason. */
  async must(user: string, line: string, options: RunOptions = {}): Promise<Outcome | null> {
    const outcome = await this.run(user, line, options);
    if (outcome.code === 0) return outcome;
    const text = outcome.out + outcome.err;
    // Only an admin may set the labels that a build does not know.
    if (this.site.isEarlierBuild && user !== "root" && /unknown label/.test(text)) {
      return await this.must("root", line, options);
    }
    // The client reads a version and then writes, and the managers may write in between.
    const isRace = /update out of sequence/.test(text);
    const hasQuota = this.books.some(({ tasksMax }) => tasksMax !== null);
    if (this.isDisturbed || isRace || (hasQuota && /quota/.test(text))) return null;
    if (options.unless?.test(text) === true) return null;
    const summary = `"${commandName(line)}" failed: ${generalize(lastLine(outcome))}`;
    throw new BrokenPromise("valid-commands", summary, text);
  }

  /** Runs a command of an admin that must succeed even on a sick swarm, and returns its output. */
  async insist(line: string, options: RunOptions = {}): Promise<string> {
    const outcome = await this.run("root", line, options);
    if (outcome.code === 0) return outcome.out;
    const summary = `"${commandName(line)}" failed: ${generalize(lastLine(outcome))}`;
    throw new BrokenPromise("disasters", summary, outcome.out + outcome.err);
  }

  /** Asks one healthy manager once. Returns null if it does not answer. */
  read<T>(path: string): Promise<T | null> {
    return this.site.get<T>(this.manager(), path).catch(() => null);
  }

  /** Reads the swarm's state from a healthy manager, and waits for one to have it. */
  async look(): Promise<SwarmState> {
    return await this.#readPatiently(async (node) => {
      const [services, tasks, nodes, volumes] = await Promise.all([
        this.site.get<Service[]>(node, "/services"),
        this.site.get<Task[]>(node, "/tasks"),
        this.site.get<Node[]>(node, "/nodes"),
        this.site.get<Volume[]>(node, "/shoal/v1/volumes"),
      ]);
      const state = new SwarmState({ services, tasks, nodes, volumes });
      await this.#findRestoredJobs(node, state);
      this.alerts.observe(state, this.isDisturbed, this.site.now());
      this.healing.observe(state);
      for (const { team, file } of this.books) {
        for (const name of file === null ? [] : listFlawed(file))
          this.alerts.noteFlaw(`${team.stack}_${name}`, this.site.now());
      }
      return state;
    });
  }

  /** Waits until `findProblem` returns null, and breaks the promise if it does not in time. */
  async expect(
    promise: PromiseName,
    summary: string,
    findProblem: (state: SwarmState) => string | null | Promise<string | null>,
    limitMs = 0,
  ): Promise<SwarmState> {
    const deadline = this.site.now() + limitMs;
    for (;;) {
      const state = await this.look();
      const problem = await findProblem(state);
      if (problem === null) return state;
      if (this.site.now() >= deadline) throw new BrokenPromise(promise, summary, problem);
      await this.pause(deadline - limitMs);
    }
  }

  /** Sleeps between two looks. The longer the wait that began at `since`, the longer the sleep. */
  pause(since: number): Promise<void> {
    return this.site.sleep(Math.max(pollIntervalMs, Math.round((this.site.now() - since) / 8)));
  }

  /** Waits for a condition that nothing promises. Returns the state, or null at the time limit. */
  async waitFor(
    isDone: (state: SwarmState) => boolean,
    limitMs: number,
  ): Promise<SwarmState | null> {
    const deadline = this.site.now() + limitMs;
    for (;;) {
      const state = await this.look();
      if (isDone(state)) return state;
      if (this.site.now() >= deadline) return null;
      await this.pause(deadline - limitMs);
    }
  }

  /** Only the verdict tells a restored job from one whose run has failed or not begun. */
  async #findRestoredJobs(node: string, state: SwarmState): Promise<void> {
    const isIdle = (job: Service) =>
      state.findDeviation(job) !== null && state.liveTasks(job).length === 0;
    if (!state.services.filter(isJob).some(isIdle)) return;
    const path = "/shoal/v1/services/health";
    for (const { ID, Summary } of await this.site.get<{ ID: string; Summary: string }[]>(
      node,
      path,
    )) {
      if (/rollback has restored/.test(Summary)) state.restoredJobs.add(ID);
    }
  }

  #listServices(): Promise<readonly Service[]> {
    return this.#readPatiently((node) => this.site.get<Service[]>(node, "/services"));
  }

  async #readPatiently<T>(read: (node: string) => Promise<T>): Promise<T> {
    const deadline = this.site.now() + recoveryMs;
    for (;;) {
      try {
        return await read(this.manager());
      } catch (error) {
        if (this.site.now() < deadline) await this.pause(deadline - recoveryMs);
        else throw new BrokenPromise("recovery", "no healthy manager answers", String(error));
      }
    }
  }
}

/** Returns true for a command that only shows something. */
export function isReading(line: string): boolean {
  const verbs =
    /^\S+ (\S+ )?(ls|ps|inspect|explain|logs|history|export|plan|snapshots|reach|doctor|df|info|whoami|version|events|audit|images|top|exec|simulate|nodes|receivers|silences|paths)( |$)/;
  return verbs.test(line) || /--dry-run|--status/.test(line) || line.endsWith(" http ca");
}

export function lastLine({ out, err }: Outcome): string {
  const lines = (err.trim() || out.trim()).split("\n");
  return lines.findLast((line) => /error/i.test(line)) ?? lines.at(-1) ?? "";
}

/** Returns the program and the verbs of a command line, such as `shoal stack deploy`. */
export function commandName(line: string): string {
  return /^\S+( [a-z][a-z-]*(?= |$)){1,2}/.exec(line)?.[0] ?? line;
}

/** Removes the names, IDs and numbers from a message. */
export function generalize(message: string): string {
  return message
    .replace(/^.*Error response from daemon: /, "")
    .replace(/\b(shop|blog|wiki|desk|mart|dana\b|ana\b|ben\b|soak-)[\w.-]*|\b\w*\d\w*\b/g, "_")
    .slice(0, 100);
}
