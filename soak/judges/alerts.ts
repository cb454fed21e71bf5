/**
 * Judges that only trouble raises an alert, and only once. It decides what is trouble from the
 * operator's own faults and mistakes and from the tasks, and ignores Shoal's verdicts.
 */
import type { Inbox, ReceivedEntry } from "../inbox.ts";
import { BrokenPromise } from "../promises.ts";
import {
  findFlaw,
  isHeld,
  isHeldByUser,
  isJob,
  readVariable,
  replicasOf,
  type Service,
  type SwarmState,
  stackOf,
  type Task,
} from "../state.ts";

/** The values of `shoal.alert.delay` and `shoal.alert.calm` during an episode. */
export const alertDelayMs = 20_000;
export const alertCalmMs = 4_000;
/** A message can arrive this long after its trouble was last seen. */
const memoryMs = 180_000;
const culpritPattern =
  /(?:the release of service|failure of job|(?:in all services|not undone); service) ([\w-]+)/;

/** The kinds of trouble with its own subject that justify each rule. A fault justifies any. */
const justifications: Readonly<Record<string, readonly string[]>> = {
  SwarmUpdateHeld: ["held"],
  SwarmServiceShort: ["flaw", "short"],
  SwarmServiceDown: ["flaw", "down"],
  SwarmServiceUnreachable: ["policy"],
  SwarmServiceCrashLoop: ["flaw"],
  SwarmServiceGivenUp: ["flaw", "interrupted"],
  HttpRouteFailing: ["flaw", "closed"],
  SwarmUpdatePaused: ["flaw"],
  SwarmUpdateRolledBack: ["flaw"],
  SwarmNodeCondition: ["condition"],
  SwarmNodeBlocked: ["condition"],
  VolumeLost: ["lost"],
  VolumeBackupFails: ["backup"],
  VolumeBackupOverdue: ["backup"],
};

export class AlertJudge {
  judgedCount = 0;
  /** When each kind of trouble was last seen, by "KIND NAME". */
  readonly #seenAt = new Map<string, number>();
  #faultAt = Number.NEGATIVE_INFINITY;
  /** The rules that each receiver was told of, and "resolved", by receiver and alert ID. */
  readonly #told = new Map<string, Set<string>>();
  /** The services that the last message named as down, by receiver and alert ID. */
  readonly #down = new Map<string, readonly string[]>();

  readonly #hasIssuer: boolean;

  /** A simulated swarm issues no certificates, so its host names really lack them. */
  constructor(hasIssuer: boolean) {
    this.#hasIssuer = hasIssuer;
  }

  noteFault(now: number): void {
    this.#faultAt = now;
  }

  /** A flawed version can be rolled back before the operator sees any of its tasks. */
  noteFlaw(service: string, now: number): void {
    this.#noteTrouble("flaw", service, now);
  }

  noteAbort(service: string, now: number): void {
    this.#noteTrouble("aborted", service, now);
  }

  #noteTrouble(kind: string, name: string, now: number): void {
    this.#seenAt.set(`${kind} ${name}`, now);
  }

  observe(state: SwarmState, isDisturbed: boolean, now: number): void {
    if (isDisturbed) this.noteFault(now);
    for (const service of state.services) {
      for (const kind of listTroubles(service, state))
        this.#noteTrouble(kind, service.Spec.Name, now);
    }
    for (const { Description, Status } of state.nodes) {
      if (Status.Conditions !== undefined)
        this.#noteTrouble("condition", Description.Hostname, now);
    }
    for (const { Name, State, Notice } of state.volumes) {
      if (/^(lost|missing|ambiguous)$/.test(State)) this.#noteTrouble("lost", Name, now);
      const isFailing = /back(ed )?up.*(failed: (?!it was canceled)|secret)/.test(Notice);
      if (isFailing) this.#noteTrouble("backup", Name, now);
    }
  }

  /** Judges the messages that have arrived since the last call. */
  check({ entries }: Pick<Inbox, "entries">): void {
    while (this.judgedCount < entries.length) {
      const entry = entries[this.judgedCount++];
      if (entry !== undefined) this.#judge(entry);
    }
  }

  #judge(entry: ReceivedEntry): void {
    const { receiver, ID, Rule, State, Subject, Down = [], receivedAt } = entry;
    const broken = (summary: string) => new BrokenPromise("alerts", summary, JSON.stringify(entry));
    const told = this.#told.get(`${receiver} ${ID}`) ?? new Set();
    this.#told.set(`${receiver} ${ID}`, told);
    const news = State === "resolved" ? State : Rule;
    const down = Down.map(({ Service, IsAsleep }) => `${Service} ${IsAsleep}`);
    const hasGrown = down.some((key) => !this.#down.get(`${receiver} ${ID}`)?.includes(key));
    this.#down.set(`${receiver} ${ID}`, down);
    if ((told.has(news) && !hasGrown) || told.has("resolved"))
      throw broken(`${Rule} is sent twice`);
    const isKnown = told.size > 0;
    told.add(news);
    if (receiver !== "all" && [Subject, ...Down].some(({ Stack }) => Stack !== receiver)) {
      throw broken("the receiver of a stack gets an alert about something else");
    }
    if (State === "resolved" && isKnown) return;
    if (Rule === "CertificateExpiresSoon" && !this.#hasIssuer) return;
    // A service is also rolled back if what it waits for fails, or with its whole stack.
    const [, culprit] = culpritPattern.exec(entry.Cause ?? "") ?? [];
    // An aborted canary fails an atomic deployment, and the alert tells of the other services.
    const isUndone = /^revision \d+ of stack \S+ was (not )?undone/.test(entry.Cause ?? "");
    const kinds = [...(justifications[Rule] ?? []), ...(isUndone ? ["aborted"] : [])];
    const times = kinds.flatMap((kind) =>
      [Subject.Name, culprit].map((name) => this.#seenAt.get(`${kind} ${name}`)),
    );
    const isRecent = (at = Number.NEGATIVE_INFINITY) => receivedAt - at < memoryMs;
    if (![this.#faultAt, ...times].some(isRecent))
      throw broken(`${Rule} is raised without trouble`);
  }

  /** Returns the IDs of the alerts whose end a receiver has not been told of. */
  listUnresolved(): readonly string[] {
    return [...this.#told].flatMap(([id, told]) => (told.has("resolved") ? [] : id));
  }
}

function* listTroubles(service: Service, state: SwarmState): Iterable<string> {
  // An update that was rolled back at once is seen only in its tasks.
  const specs = [
    service.Spec.TaskTemplate,
    ...state.tasks.filter(({ ServiceID }) => ServiceID === service.ID).map(({ Spec }) => Spec),
  ];
  const isFlawed = specs.some((spec) => readVariable(spec, "FLAW") ?? readVariable(spec, "STATUS"));
  if (isFlawed || findFlaw(service) !== null) yield "flaw";
  // A rollback or a failed revision holds a service that has no good version to return to.
  if (/no version has passed|failure of revision/.test(service.UpdateStatus?.Message ?? ""))
    yield "flaw";
  // A job has no update status, but the failed revision holds it like the stack's other services.
  const peers = isJob(service) ? state.servicesOf(stackOf(service) ?? "") : [];
  if (peers.some(({ UpdateStatus }) => /failure of revision/.test(UpdateStatus?.Message ?? "")))
    yield "flaw";
  if (service.Spec.Labels?.["shoal.http.forward-auth"] !== undefined) yield "closed";
  // A job that is not restarted fails if a drain stops its task.
  const isDrained = (task: Task) =>
    task.ServiceID === service.ID &&
    task.Status.State !== "complete" &&
    state.node(state.hostnameOf(task))?.Spec.Availability === "drain";
  if (isJob(service) && state.tasks.some(isDrained)) yield "interrupted";
  if (isHeld(service) || isHeldByUser(service)) yield "held";
  if (service.Spec.Labels?.["shoal.allow-from"] !== undefined) yield "policy";
  const running = state.runningTasks(service).length;
  const waits = state.liveTasks(service).some(({ Status }) => Status.Err);
  if (isJob(service) ? waits : waits || running < replicasOf(service)) yield "short";
  if (running === 0 && replicasOf(service) > 0) yield "down";
}
