/**
 * Creates and removes clusters of machines that form one swarm. Managers are named NAME-m1, NAME-m2
 * and so on, and workers NAME-w1, NAME-w2 and so on.
 */
import { errorMessage, failure } from "../../lib/errors.ts";
import { getJoinAddress } from "./behind.ts";
import { concurrentStartsMax } from "./limits.ts";
import type { CreateOptions, CreateRequest, Machines } from "./provision.ts";
import {
  type Behind,
  type CreateStep,
  checkMachineName,
  type HostAccess,
  type MachineRecord,
  type MachineSize,
  type SwarmPlan,
  stepMessages,
} from "./record.ts";
import { SavedHeartbeat } from "./saved-heartbeat.ts";

export interface ClusterRequest {
  readonly name: string;
  readonly driver: string;
  readonly managers: number;
  readonly workers: number;
  readonly subnet: string | null;
  /** The paths of local image archives that are loaded into every machine. */
  readonly images: readonly string[];
  readonly daemonArguments: readonly string[];
  readonly daemonEnvironment: readonly string[];
  readonly size?: MachineSize | null;
  readonly diskMb?: number | null;
  readonly fakeClock?: boolean;
  /** Whether the swarm is initialized with the mesh. */
  readonly mesh?: boolean;
  /** What each worker is behind. Workers without an entry are connected directly. */
  readonly workersBehind?: readonly (Behind | null)[];
  /** Settings that apply only to managers or only to workers. */
  readonly roles?: Readonly<Record<"manager" | "worker", RoleSettings>>;
}
export interface RoleSettings {
  readonly daemonArguments: readonly string[];
  readonly size: MachineSize | null;
  /** One existing host for each machine. Empty if the driver creates the machines. */
  readonly hosts: readonly (HostAccess & { readonly address: string })[];
}
export interface ClusterOptions {
  readonly keepOnFailure: boolean;
  /** Receives one progress line for each completed step. */
  readonly say: (line: string) => void;
}
export interface ClusterView {
  readonly name: string;
  readonly managers: readonly string[];
  readonly workers: readonly string[];
  readonly running: number;
}

/** Returns the names and roles of a cluster's machines, managers first. Throws `invalid`. */
function clusterMachines(
  name: string,
  managers: number,
  workers: number,
): { readonly name: string; readonly role: "manager" | "worker" }[] {
  for (const [roleName, count] of [
    ["managers", managers],
    ["workers", workers],
  ] as const) {
    if (!Number.isSafeInteger(count) || count < 0 || count > 99) {
      throw failure("invalid", `a cluster has 0 to 99 ${roleName}, not ${count}`);
    }
  }
  if (managers < 1) throw failure("invalid", "a cluster needs at least 1 manager");
  const members = [
    ...rangeFromOne(managers).map((n) => ({ name: `${name}-m${n}`, role: "manager" as const })),
    ...rangeFromOne(workers).map((n) => ({ name: `${name}-w${n}`, role: "worker" as const })),
  ];
  for (const machine of members) checkMachineName(machine.name);
  return members;
}

/**
 * Creates all machines concurrently, initializes a swarm on the first, and joins the others
 * concurrently. Calling it again with the same name completes an interrupted creation. All failures
 * are reported in one error.
 */
export async function createCluster(
  machines: Machines,
  request: ClusterRequest,
  options: ClusterOptions,
): Promise<readonly MachineRecord[]> {
  const planned = clusterMachines(request.name, request.managers, request.workers);
  const { features } = machines.driver(request.driver);
  const createOptions = {
    keepOnFailure: options.keepOnFailure,
    // Report each step for machines with their own operating system, which take minutes to create.
    progress: (name: string, step: CreateStep): void => {
      if (features.system) options.say(`(${name}) ${stepMessages[step]}...`);
    },
  };
  await forEachConcurrently(planned, features.concurrentStarts, async ({ name, role }) => {
    const startedAt = Date.now();
    const settings = request.roles?.[role];
    const position = Number(/\d+$/.exec(name)?.[0]) - 1;
    const host = settings?.hosts[position];
    await createOrResume(machines, createOptions, {
      name,
      role,
      driver: request.driver,
      address: host?.address ?? null,
      host: host ?? null,
      size: settings?.size ?? request.size ?? null,
      diskMb: request.diskMb ?? null,
      fakeClock: request.fakeClock ?? false,
      behind: role === "worker" ? (request.workersBehind?.[position] ?? null) : null,
      subnet: request.subnet,
      swarm: null,
      cluster: request.name,
      daemonArguments: [...request.daemonArguments, ...(settings?.daemonArguments ?? [])],
      daemonEnvironment: request.daemonEnvironment,
    });
    options.say(`${name} is running (${formatElapsed(startedAt)})`);
  });
  const records = await Promise.all(planned.map(({ name }) => machines.store.get(name)));
  const [first, ...others] = records;
  if (first === undefined) return records;

  const initStartedAt = Date.now();
  await addToSwarm(machines, first, createOptions, async () => ({
    kind: "init",
    mesh: request.mesh ?? false,
  }));
  options.say(`${first.name} leads a new swarm (${formatElapsed(initStartedAt)})`);
  const driver = machines.driver(first.driver);
  const tokens = await machines.api.joinTokens(driver.url(first));
  await forEachConcurrently(others, features.concurrentStarts, async (record) => {
    const startedAt = Date.now();
    const token = record.role === "manager" ? tokens.manager : tokens.worker;
    await addToSwarm(machines, record, createOptions, async () => ({
      kind: "join",
      token,
      remote: getJoinAddress(first, record),
    }));
    options.say(`${record.name} joined as a ${record.role} (${formatElapsed(startedAt)})`);
  });
  for (const image of request.images) {
    const startedAt = Date.now();
    await forEachConcurrently(records, concurrentStartsMax, async (record) => {
      await machines.api.loadImage(machines.driver(record.driver).url(record), image);
    });
    options.say(`every machine loaded ${image} (${formatElapsed(startedAt)})`);
  }
  return records;
}

/** Removes all machines of a cluster concurrently. Throws `not-found` if it has none. */
export async function removeCluster(
  machines: Machines,
  name: string,
  force: boolean,
): Promise<void> {
  const members = await listMembers(machines, name);
  await forEachConcurrently(members, members.length, async (record) => {
    await machines.remove(record.name, force);
  });
  await new SavedHeartbeat(machines.store, name).remove();
}

/** Runs `work` on every machine of a cluster concurrently. Throws `not-found` if it has none. */
export async function forEachMember(
  machines: Machines,
  name: string,
  work: (record: MachineRecord) => Promise<void>,
): Promise<void> {
  await forEachConcurrently(await listMembers(machines, name), concurrentStartsMax, work);
}

/** Lists all clusters that have at least one machine. */
export async function listClusters(machines: Machines): Promise<ClusterView[]> {
  const views = new Map<string, { managers: string[]; workers: string[]; running: number }>();
  for (const record of await machines.store.list(() => {})) {
    if (record.cluster === null) continue;
    const view = views.get(record.cluster) ?? { managers: [], workers: [], running: 0 };
    (record.role === "worker" ? view.workers : view.managers).push(record.name);
    if ((await machines.driver(record.driver).state(record)) === "Running") view.running += 1;
    views.set(record.cluster, view);
  }
  return [...views].map(([name, view]) => ({ name, ...view }));
}

/**
 * Runs `work` on every item, at most `concurrency` at a time. A failure does not stop the other
 * items, and all failures are thrown as one error at the end.
 */
export async function forEachConcurrently<T>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const errors: unknown[] = [];
  const queue = [...items];
  const runWorker = async (): Promise<void> => {
    for (let item = queue.shift(); item !== undefined; item = queue.shift()) {
      try {
        await work(item);
      } catch (error) {
        errors.push(error);
      }
    }
  };
  await Promise.all(
    Array.from({ length: Math.max(1, Math.min(concurrency, items.length)) }, runWorker),
  );
  if (errors.length === 1) throw errors[0];
  if (errors.length > 1) {
    throw failure("internal", errors.map(errorMessage).join("\n"), new AggregateError(errors));
  }
}

async function createOrResume(
  machines: Machines,
  options: CreateOptions,
  request: CreateRequest,
): Promise<void> {
  const existing = await machines.store.find(request.name);
  if (existing === null) {
    await machines.create(request, options);
    return;
  }
  if (existing.cluster !== request.cluster) {
    throw failure(
      "conflict",
      `machine ${request.name} exists and does not belong to cluster ${request.cluster}; choose another cluster name`,
    );
  }
  if (existing.step !== null) {
    await machines.resume(request.name, options);
  } else if ((await machines.state(request.name)) !== "Running") {
    await machines.start(request.name);
  }
}

/**
 * Adds a machine to the swarm by running the last creation step, so that the plan is saved and can
 * be resumed.
 */
async function addToSwarm(
  machines: Machines,
  record: MachineRecord,
  options: CreateOptions,
  plan: () => Promise<SwarmPlan>,
): Promise<void> {
  if (await machines.api.inSwarm(machines.driver(record.driver).url(record))) return;
  await machines.store.save({ ...record, step: "swarm", swarm: await plan() });
  await machines.resume(record.name, options);
}

/** Returns the machines of a cluster, managers first. Throws `not-found` if there are none. */
export async function listMembers(machines: Machines, name: string): Promise<MachineRecord[]> {
  const members = (await machines.store.list()).filter((record) => record.cluster === name);
  if (members.length === 0) throw failure("not-found", `cluster "${name}" does not exist`);
  return members;
}

function rangeFromOne(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}

function formatElapsed(startedAt: number): string {
  return `${((Date.now() - startedAt) / 1000).toFixed(1)} s`;
}
