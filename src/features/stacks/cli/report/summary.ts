/** Collects the events of a deployment into its current state. */
import type { Advice } from "../../../../lib/advice.ts";
import type { BuildEvent } from "../../../builds/model/progress.ts";
import type { DeploymentJson } from "../../model/stack-plan.ts";
import type { ServiceProgress } from "../progress.ts";
import type { DeployEvent, Operation, PhaseKind, WaitEnd } from "./events.ts";

/** @limit Stacks and revisions: Last lines of a failed build or task that a deployment shows. */
export const lastLinesMax = 20;
const lineLengthMax = 4_096;

export interface Phase {
  readonly name: PhaseKind;
  /** The names of the images that a build or an upload makes. */
  readonly images: readonly string[];
  startedAt: number;
  /** The start by the manager's clock, or NaN. */
  readonly managerTime: number;
  endedAt: number | null;
  hasFailed: boolean;
  /** What it is doing, such as the step of a build. */
  status: string;
  stepCount: number;
  cachedCount: number;
  /** The last lines of its tasks, or of its build. */
  output: string[];
}

export interface ServiceState {
  readonly step: DeploymentJson["Steps"][number] | null;
  readonly progress: ServiceProgress | null;
}

export class Summary {
  readonly operation: Operation;
  readonly startedAt: number;
  readonly phases: Phase[] = [];
  readonly services: Map<string, ServiceState> = new Map();
  readonly urls: { readonly url: string; readonly service: string }[] = [];
  readonly warnings: Advice[] = [];
  stack: string | null = null;
  written: Extract<DeployEvent, { kind: "written" }>["result"] | null = null;
  /** The services of a deployment that was already in progress. */
  joined: readonly string[] = [];
  outage: string | null = null;
  end: WaitEnd | null = null;
  lacksTarget = false;
  notes = "";
  /** The output of a build after its last line feed. */
  #rest = "";

  constructor(operation: Operation, now: number) {
    this.operation = operation;
    this.startedAt = now;
    this.#begin("check", now);
  }

  get current(): Phase | undefined {
    return this.phases.findLast(({ endedAt }) => endedAt === null);
  }

  /** False for a deployment that has found everything as it should be. */
  get hasChanges(): boolean {
    const steps = this.written?.Steps ?? [];
    return (
      this.operation !== "deploy" ||
      this.joined.length > 0 ||
      steps.length === 0 ||
      steps.some(isChange)
    );
  }

  add(event: DeployEvent, now: number): void {
    if (event.kind === "stack") this.stack = event.name;
    else if (event.kind === "phase") this.#begin(event.name, now, [], event.managerTime);
    else if (event.kind === "build") this.#addBuild(event.build, now);
    else if (event.kind === "output") this.#addOutput([`${event.label} | ${event.line}`]);
    else if (event.kind === "warning") this.warnings.push(event.warning);
    else if (event.kind === "joined") this.joined = event.members;
    else if (event.kind === "outage") this.outage = event.error;
    else if (event.kind === "url") this.urls.push({ url: event.url, service: event.service });
    else if (event.kind === "restoring") this.#setStatus(`to ${event.target}`);
    else if (event.kind === "no-target") this.lacksTarget = true;
    else if (event.kind === "notes") this.notes = event.text;
    else if (event.kind === "service") {
      const { progress } = event;
      const { step = null } = this.services.get(progress.name) ?? {};
      this.services.set(progress.name, { step, progress });
    } else if (event.kind === "written") {
      this.written = event.result;
      this.close(now, false);
      for (const step of event.result.Steps) {
        if (step.Kind === "service") this.services.set(step.Name, { step, progress: null });
      }
    } else if (event.kind === "failing") {
      this.close(now, true);
      for (const [name, { step }] of this.services)
        this.services.set(name, { step, progress: null });
      this.#begin("rollback", now);
    } else if (event.kind === "end") {
      this.end = event.end;
      this.close(now, false);
    }
  }

  /** Ends the current phase. */
  close(now: number, hasFailed: boolean): void {
    if (this.#rest !== "") this.#addOutput([this.#rest]);
    this.#rest = "";
    const { current } = this;
    if (current !== undefined) Object.assign(current, { endedAt: now, hasFailed });
  }

  #begin(name: PhaseKind, now: number, images: readonly string[] = [], time = ""): void {
    const { current } = this;
    if (current?.name === name) return;
    const managerTime = Date.parse(time);
    // The command can learn of several phases at once, and its clock may differ from the manager's.
    const elapsedMs = Math.max(0, managerTime - (current?.managerTime ?? Number.NaN));
    const startedAt =
      current && !Number.isNaN(elapsedMs) ? Math.min(now, current.startedAt + elapsedMs) : now;
    if (current && !Number.isNaN(elapsedMs)) current.startedAt = startedAt - elapsedMs;
    this.close(startedAt, false);
    const progress = { status: "", stepCount: 0, cachedCount: 0, output: [] };
    this.phases.push({
      name,
      images,
      startedAt,
      managerTime,
      endedAt: null,
      hasFailed: false,
      ...progress,
    });
  }

  #addBuild(build: BuildEvent, now: number): void {
    const { current } = this;
    if (build.kind === "begin") this.#begin(build.isUpload ? "upload" : "build", now, build.images);
    else if (build.kind === "end") this.#begin("check", now);
    else if (build.kind === "status") this.#setStatus(build.text);
    else if (build.kind === "output") {
      const lines = (this.#rest + build.text).split(/\r?\n/);
      this.#rest = (lines.pop() ?? "").slice(-lineLengthMax);
      this.#addOutput(lines);
    } else if (current && build.kind === "cached") current.cachedCount += 1;
    else if (current && build.kind === "step") {
      current.stepCount += 1;
      current.status = build.name;
      if (this.#rest !== "") this.#addOutput([this.#rest]);
      this.#rest = "";
      // Stages run side by side, so the lines of an earlier step may still explain a failure.
      if (current.output.length > 0) this.#addOutput([`=> ${build.name}`]);
    }
  }

  #setStatus(status: string): void {
    const { current } = this;
    if (current !== undefined) current.status = status;
  }

  #addOutput(lines: readonly string[]): void {
    const { current } = this;
    if (current === undefined) return;
    const added = lines.slice(-lastLinesMax).map((line) => line.slice(0, lineLengthMax));
    current.output = [...current.output, ...added].slice(-lastLinesMax);
  }
}

export function isChange({
  Action,
  RunsAgain,
  RepeatsSteps,
}: DeploymentJson["Steps"][number]): boolean {
  return Action !== "none" || RunsAgain === true || RepeatsSteps === true;
}

/** Such as `0.4s`, `26s` or `3m05s`. */
export function formatElapsed(ms: number): string {
  const tenths = Math.floor(Math.max(0, ms) / 100);
  const seconds = Math.floor(tenths / 10);
  if (seconds < 10) return `${(tenths / 10).toFixed(1)}s`;
  if (seconds < 60) return `${seconds}s`;
  return `${Math.floor(seconds / 60)}m${String(seconds % 60).padStart(2, "0")}s`;
}
