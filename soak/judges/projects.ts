/** Judges what the commands of a Compose project have changed, and what its tasks contain. */
import { projectShmKilobytes, projectToken, type Version } from "../project.ts";
import { BrokenPromise } from "../promises.ts";
import { isJob, type Service, type SwarmState } from "../state.ts";
import { describeChange, listChanges } from "./changes.ts";
import type { RowLedger } from "./rows.ts";

/** The script that prints what a task of each server has, and what it must print for a version. */
export const probes = {
  web: {
    script: "cat /source /page /run/secrets/token; echo; df -k /dev/shm | awk 'END { print $2 }'",
    expect: ({ source, files }: Version): string =>
      [source, files, projectToken, projectShmKilobytes].join("\n"),
  },
  db: {
    // The job has appended the source of each deployment to the volume that they share.
    script: "cat /source /data/notes; grep -xFf /source /shared/sources | head -1",
    expect: ({ source, files }: Version): string => [source, files, source].join("\n"),
  },
} as const;

export interface TaskContent {
  readonly service: keyof typeof probes;
  readonly task: string;
  /** The output of the service's probe. */
  readonly text: string;
}

export function checkContents(version: Version, contents: readonly TaskContent[]): void {
  const summary = "a task of a project lacks the source or the files of its revision";
  for (const [service, probe] of Object.entries(probes)) {
    const tasks = contents.filter((content) => content.service === service);
    if (tasks.length === 0) throw new BrokenPromise("revisions", summary, `${service} has no task`);
    const wrong = tasks.find(({ text }) => text.trim() !== probe.expect(version));
    if (wrong === undefined) continue;
    const details = `task ${wrong.task} of ${service} has:\n${wrong.text}\ninstead of:\n${probe.expect(version)}`;
    throw new BrokenPromise("revisions", summary, details);
  }
}

const listTasks = (state: SwarmState, services: readonly Service[]) =>
  state.tasks
    .filter(({ ServiceID }) => services.some(({ ID }) => ID === ServiceID))
    .map(({ ID }) => ID);

/** Jobs are left out, because each deployment runs them again. */
export function checkNoTaskReplaced(stack: string, before: SwarmState, after: SwarmState): void {
  const [old, current] = [before, after].map((state) =>
    state
      .servicesOf(stack)
      .flatMap((service) => (isJob(service) ? [] : state.liveTasks(service)))
      .map(({ ID }) => ID)
      .sort()
      .join(" "),
  );
  if (old === current) return;
  const details = [`before: ${old}`, ...after.servicesOf(stack).map((one) => after.describe(one))];
  const summary = "the deployment of an unchanged project replaced a task";
  throw new BrokenPromise("unchanged-source", summary, details.join("\n"));
}

export interface StackSnapshot {
  readonly state: SwarmState;
  /** The number of the stack's latest revision. */
  readonly revision: number | undefined;
}

export function checkFailedBuild(stack: string, before: StackSnapshot, after: StackSnapshot): void {
  const broken = (what: string, details: string) =>
    new BrokenPromise("failed-builds", `a failed build has ${what}`, details);
  if (before.revision !== after.revision)
    throw broken("added a revision", `${before.revision} became ${after.revision}`);
  const [old, current] = [before.state.servicesOf(stack), after.state.servicesOf(stack)];
  const changes = listChanges(old, current).map(describeChange);
  if (changes.length > 0) throw broken("changed a service", changes.join("\n"));
  const known = listTasks(before.state, old);
  const added = listTasks(after.state, current).filter((id) => !known.includes(id));
  if (added.length > 0) throw broken("started a task", added.join(" "));
}

export async function checkFolder(ledger: RowLedger, read: () => Promise<string>): Promise<void> {
  try {
    await ledger.verify(read);
  } catch (error) {
    if (!(error instanceof BrokenPromise) || error.promise !== "writes") throw error;
    throw new BrokenPromise("project-data", "rows in a project's folder are lost", error.message);
  }
}

/** `database` has one public port. `answering` lists the nodes that answered on its other port. */
export function checkLoopbackPort(database: Service, answering: readonly string[]): void {
  const summary = "a port on the loopback address is published";
  const ports = database.Spec.EndpointSpec?.Ports ?? [];
  if (ports.length > 1) throw new BrokenPromise("loopback-ports", summary, JSON.stringify(ports));
  if (answering.length > 0)
    throw new BrokenPromise("loopback-ports", summary, `it is open on ${answering.join(", ")}`);
}
