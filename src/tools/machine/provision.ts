/**
 * The operations on machines: create, start, stop, inspect and remove. Creation runs in steps that
 * are saved, so that it can be resumed.
 */
import { errorMessage, failure } from "../../lib/errors.ts";
import { isTransientApiError } from "../../model/api-text.ts";
import {
  chooseAddress,
  chooseSubnet,
  defaultMachineSubnet,
  getGatewayAddress,
  listUsedAddresses,
  parseSubnet,
  type Subnet,
} from "./address-pool.ts";
import { hasRouter } from "./behind.ts";
import type { Driver } from "./driver.ts";
import type { EngineApi } from "./engine-api.ts";
import { Faults } from "./faults/faults.ts";
import {
  daemonAbsentMs,
  daemonStartsMax,
  joinAttemptsMax,
  joinRetryMs,
  listTimeoutMs,
  pingTimeoutMs,
  pollIntervalMs,
  slowJoinRetryMs,
  slowPingMs,
  slowPollMs,
} from "./limits.ts";
import { pause } from "./process.ts";
import {
  type Behind,
  type CreateStep,
  checkMachineName,
  createSteps,
  getEngineLabels,
  type HostAccess,
  isProvisioned,
  type MachineRecord,
  type MachineSize,
  type MachineState,
  recordVersion,
  type StockGuest,
  type SwarmPlan,
} from "./record.ts";
import type { MachineStore } from "./store.ts";

export interface CreateRequest {
  readonly name: string;
  readonly driver: string;
  /** A fixed address, or null for the next free one. */
  readonly address: string | null;
  /**
   * The subnet as `A.B.C.D/N`. Null selects the storage path's subnet, which is set by its first
   * machine.
   */
  readonly subnet: string | null;
  readonly swarm: SwarmPlan | null;
  readonly cluster: string | null;
  readonly role: "manager" | "worker" | null;
  readonly daemonArguments: readonly string[];
  readonly daemonEnvironment: readonly string[];
  readonly size?: MachineSize | null;
  readonly diskMb?: number | null;
  readonly fakeClock?: boolean;
  readonly behind?: Behind | null;
  /** The access details of an existing host. In that case, `address` is its address or hostname. */
  readonly host?: HostAccess | null;
  readonly stock?: StockGuest | null;
}

export interface CreateOptions {
  /** Whether to leave the machine running after a failed create, for debugging. */
  readonly keepOnFailure: boolean;
  /** Called before each step. */
  readonly progress: (name: string, step: CreateStep) => void;
}

/** The status of a machine, as shown by `ls`. */
export interface MachineView {
  readonly name: string;
  readonly driver: string;
  readonly state: MachineState;
  readonly url: string;
  /** The swarm status: `-` if it is not in a swarm, and "" if unknown. */
  readonly swarm: string;
  /** The engine version, or "" if unknown. */
  readonly version: string;
  /** The engine labels. */
  readonly labels: readonly string[];
  /** The error messages, or "" if there are none. */
  readonly errors: string;
  readonly responseMs: number;
}

export interface MachinesDependencies {
  readonly store: MachineStore;
  readonly drivers: readonly Driver[];
  readonly api: EngineApi;
  /** If absent, a new storage path gets the default subnet, whatever else uses it. */
  readonly host?: {
    listSubnets(): Promise<readonly Subnet[]>;
    /** Returns why the host cannot reach a running netns machine at its address, or null. */
    findLinkProblem(machine: MachineRecord): Promise<string | null>;
    warn(line: string): void;
  };
}

export class Machines {
  readonly store: MachineStore;
  readonly api: EngineApi;
  readonly faults: Faults;
  readonly #drivers: readonly Driver[];
  readonly #host: MachinesDependencies["host"];

  constructor(dependencies: MachinesDependencies) {
    this.store = dependencies.store;
    this.api = dependencies.api;
    this.#drivers = dependencies.drivers;
    this.#host = dependencies.host;
    this.faults = new Faults(
      dependencies.store,
      (name) => this.driver(name),
      (name) => this.restart(name),
    );
  }

  /**
   * Creates a machine and saves its progress after each step. If a step fails, the machine stays in
   * the `Error` state until it is resumed or removed. Throws `conflict` if the name is taken, and
   * `PreCreateFailure` if the pre-create check fails.
   */
  async create(request: CreateRequest, options: CreateOptions): Promise<MachineRecord> {
    checkMachineName(request.name);
    this.driver(request.driver);
    return await this.store.withMachineLock(request.name, async () => {
      const record = await this.#reserve(request);
      try {
        await this.driver(record.driver).preCreateCheck(record);
      } catch (error) {
        // No resources exist yet, so only the record has to be removed.
        await this.#removeRecord(record);
        throw new PreCreateFailure(record.name, error);
      }
      const created = await this.#runRemainingSteps(record, options);
      await this.warnIfUnreachable(created);
      return created;
    });
  }

  /** Warns if the machine's address leads elsewhere from this host. */
  async warnIfUnreachable(record: MachineRecord): Promise<void> {
    const problem = record.driver === "netns" && (await this.#host?.findLinkProblem(record));
    if (problem) this.#host?.warn(problem);
  }

  /**
   * Resumes a create that failed or was interrupted. Throws `conflict` if it is already complete.
   */
  async resume(name: string, options: CreateOptions): Promise<MachineRecord> {
    return await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      if (record.step === null) {
        throw failure("conflict", `machine ${name} has been created completely; nothing to resume`);
      }
      return await this.#runRemainingSteps(record, options);
    });
  }

  /**
   * Starts a stopped machine and waits until its API responds. Throws `conflict` if it is already
   * running.
   */
  async start(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Running");
      if ((await this.driver(record.driver).state(record)) === "Paused") {
        await this.faults.beforePowerOff(name);
      }
      await this.#powerOn(record);
    });
  }
  /** Throws `conflict` if the machine is already stopped. */
  async stop(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Stopped");
      await this.faults.beforePowerOff(name);
      await this.driver(record.driver).stop(record);
    });
  }
  /** Throws `conflict` if the machine is already stopped. */
  async kill(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Stopped");
      await this.faults.beforePowerOff(name);
      await this.driver(record.driver).kill(record);
    });
  }
  /** Stops the machine if it is running, then starts it. */
  async restart(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.faults.beforePowerOff(name);
      await this.driver(record.driver).stop(record);
      await this.#powerOn(record);
    });
  }
  /**
   * Reinstalls Shoal on a machine with its own operating system. On other machines, it starts
   * shoald if the API does not respond.
   */
  async provision(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Stopped");
      const driver = this.driver(record.driver);
      if (driver.features.system) {
        await driver.upgrade(record);
        const provisionedRecord = record.stock
          ? { ...record, stock: { ...record.stock, provision: true } }
          : record;
        await this.store.save(provisionedRecord);
        return await this.#waitUntilReady(provisionedRecord);
      }
      if (await this.api.ping(driver.url(record), pingTimeoutMs)) return;
      if ((await driver.daemonPid(record)) === null) await driver.startDaemon(record);
      await this.#waitUntilReady(record);
    });
  }

  /** Upgrades a running machine to this host's build of Shoal. Its containers keep running. */
  async upgrade(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Stopped");
      requireProvisioned(record);
      await this.driver(record.driver).upgrade(record);
      await this.#waitUntilReady(record);
    });
  }

  /**
   * Issues a new API certificate for a running machine. Throws `failed-precondition` if its API
   * does not use TLS.
   */
  async renewCertificates(name: string): Promise<void> {
    await this.store.withMachineLock(name, async () => {
      const record = await this.store.get(name);
      await this.#rejectIfInState(record, "Stopped");
      const driver = this.driver(record.driver);
      if (driver.renewCertificates === undefined) {
        throw failure(
          "failed-precondition",
          `machine ${name}: the API of the ${driver.name} driver is a local socket and has no certificate`,
        );
      }
      requireProvisioned(record);
      await driver.renewCertificates(record);
      await this.#waitUntilReady(record);
    });
  }

  /**
   * Removes a machine in any state, and can be retried after a failure. With `force`, the record is
   * removed even if the cleanup fails, and the result is false if there was no such machine.
   */
  async remove(name: string, force: boolean): Promise<boolean> {
    checkMachineName(name);
    return await this.store.withMachineLock(name, async () => {
      const exists = (await this.store.names()).includes(name);
      let record: MachineRecord | null = null;
      try {
        record = await this.store.find(name);
      } catch (error) {
        if (!force) throw error;
      }
      if (record === null) {
        if (!force && !exists) await this.store.get(name);
        await this.store.rejectForeignDirectory(name);
      } else {
        try {
          try {
            await this.faults.beforePowerOff(name);
          } finally {
            // A fault that cannot be healed must not leave the machine running without a record.
            await this.driver(record.driver).remove(record);
          }
          await this.faults.heal([name]);
        } catch (error) {
          if (!force) throw error;
        }
      }
      await this.store.withNetworkLock(async () => {
        await this.store.remove(name);
        if ((await this.store.names()).length > 0) return;
        for (const driver of this.#drivers) await driver.removeShared();
        await this.store.removeNetwork();
      });
      return exists;
    });
  }

  async state(name: string): Promise<MachineState> {
    const record = await this.store.get(name);
    if (record.error !== null) return "Error";
    return await this.driver(record.driver).state(record);
  }

  /** Returns a machine's status for `ls`. Its API must respond within `timeoutMs`. */
  async view(record: MachineRecord, timeoutMs: number = listTimeoutMs): Promise<MachineView> {
    const driver = this.driver(record.driver);
    const startedAt = Date.now();
    const powerState = await driver.state(record);
    const creationError =
      record.step === null
        ? ""
        : `create stopped at step ${record.step}: ${record.error ?? "interrupted"}`;
    const hasApi = powerState === "Running" && isProvisioned(record);
    const base = {
      name: record.name,
      driver: record.driver,
      state: record.error === null ? powerState : ("Error" as const),
      url: hasApi ? driver.url(record) : "",
      swarm: "",
      version: "",
      labels: getEngineLabels(record),
      errors: creationError,
    };
    if (!hasApi) return { ...base, responseMs: Date.now() - startedAt };
    try {
      const summary = await withTimeout(this.api.summary(driver.url(record)), timeoutMs);
      const responseMs = Date.now() - startedAt;
      if (summary === null) return { ...base, state: "Timeout", responseMs };
      return { ...base, swarm: summary.swarm, version: summary.version, responseMs };
    } catch (error) {
      const errors = [creationError, errorMessage(error)].filter((text) => text !== "").join("; ");
      return { ...base, errors, responseMs: Date.now() - startedAt };
    }
  }

  /** Returns the driver with the given name. Throws `invalid` if there is none. */
  driver(name: string): Driver {
    const found = this.#drivers.find((driver) => driver.name === name);
    if (found === undefined) {
      const names = this.#drivers.map((driver) => driver.name).join(", ");
      throw failure(
        "invalid",
        `unknown machine driver ${JSON.stringify(name)}: the supported drivers are ${names}`,
      );
    }
    return found;
  }

  /** Reserves the name and an address by saving the machine's record. */
  async #reserve(request: CreateRequest): Promise<MachineRecord> {
    return await this.store.withNetworkLock(async () => {
      if ((await this.store.names()).includes(request.name)) {
        throw failure(
          "conflict",
          `Docker machine "${request.name}" already exists; remove it with "shoal machine rm ${request.name}", or continue an interrupted create with --resume`,
        );
      }
      const network = await this.store.network();
      const subnetText = network?.subnet ?? request.subnet ?? (await this.#chooseSubnet(request));
      if (request.subnet !== null && request.subnet !== subnetText) {
        throw failure(
          "conflict",
          `subnet ${request.subnet}: the machines in ${this.store.path} are in ${subnetText}; use another --storage-path for another subnet`,
        );
      }
      const subnet = parseSubnet(subnetText);
      const existingMachines = await this.store.list();
      const usedAddresses = listUsedAddresses(existingMachines);
      const indexes = new Set(existingMachines.map((other) => other.index));
      let index = 1;
      while (indexes.has(index)) index += 1;
      const record: MachineRecord = {
        version: recordVersion,
        name: request.name,
        driver: request.driver,
        createdAt: new Date().toISOString(),
        step: createSteps[0],
        error: null,
        index,
        address: request.host
          ? (request.address ?? "")
          : chooseAddress(subnet, usedAddresses, request.address),
        behind: request.behind ?? null,
        prefixLength: subnet.prefixLength,
        gateway: getGatewayAddress(subnet),
        cluster: request.cluster,
        role: request.role,
        swarm: request.swarm,
        daemonArguments: request.daemonArguments,
        daemonEnvironment: request.daemonEnvironment,
        size: request.size ?? null,
        diskMb: request.diskMb ?? null,
        fakeClock: request.fakeClock ?? false,
        host: request.host ?? null,
        stock: request.stock ?? null,
      };
      if (network === null) await this.store.saveNetwork({ version: 1, subnet: subnetText });
      await this.store.save(record);
      return record;
    });
  }

  /** A fixed address refers to the default subnet, and an existing host needs none. */
  async #chooseSubnet({ address, host }: CreateRequest): Promise<string> {
    if (this.#host === undefined || address !== null || host) return defaultMachineSubnet;
    const subnet = chooseSubnet(await this.#host.listSubnets());
    if (subnet !== defaultMachineSubnet) {
      this.#host.warn(
        `Using the subnet ${subnet}, because ${defaultMachineSubnet} is in use on this host.`,
      );
    }
    return subnet;
  }

  async #removeRecord(record: MachineRecord): Promise<void> {
    await this.store.withNetworkLock(async () => {
      await this.store.remove(record.name);
      if ((await this.store.names()).length === 0) await this.store.removeNetwork();
    });
  }

  async #runRemainingSteps(initial: MachineRecord, options: CreateOptions): Promise<MachineRecord> {
    let record: MachineRecord = { ...initial, error: null };
    for (;;) {
      const step = record.step;
      if (step === null) return record;
      options.progress(record.name, step);
      try {
        record = { ...record, ...(await this.#runStep(record, step)) };
      } catch (error) {
        const failed: MachineRecord = { ...record, error: errorMessage(error) };
        await this.store.save(failed);
        if (!options.keepOnFailure) await this.#powerOffAfterFailure(failed, error);
        throw failure(
          "internal",
          `creating machine ${record.name}: step ${step}: ${errorMessage(error)}; continue with "shoal machine create --resume ${record.name}" or remove it with "shoal machine rm ${record.name}"`,
          error,
        );
      }
      const next = createSteps[createSteps.indexOf(step) + 1] ?? null;
      record = { ...record, step: next };
      await this.store.save(record);
    }
  }

  /**
   * Runs one step, which may have been partially completed before. Returns the changes to the
   * record.
   */
  async #runStep(record: MachineRecord, step: CreateStep): Promise<Partial<MachineRecord>> {
    const driver = this.driver(record.driver);
    switch (step) {
      case "check":
        await driver.preCreateCheck(record);
        return {};
      case "resources":
        await driver.create(record);
        return {};
      case "start":
        await this.#start(record);
        return {};
      case "ready":
        // An earlier failed attempt may have powered the machine off.
        await this.#powerOn(record);
        return {};
      case "swarm":
        if (record.swarm === null) return {};
        await this.#powerOn(record);
        await this.#initOrJoinSwarm(record, record.swarm);
        // Remove the join token from the record, because it is a secret and no longer needed.
        return { swarm: null };
      default:
        return step satisfies never;
    }
  }

  async #initOrJoinSwarm(record: MachineRecord, plan: SwarmPlan): Promise<void> {
    const driver = this.driver(record.driver);
    const url = driver.url(record);
    if (await this.api.inSwarm(url)) return;
    if (plan.kind === "init") {
      await this.api.initSwarm(url, driver.address(record), { mesh: plan.mesh ?? false });
      return;
    }
    const request = {
      // Behind NAT, the machine has no address at which the others can reach it.
      advertiseAddress: hasRouter(record) ? "" : driver.address(record),
      remote: plan.remote,
      token: plan.token,
    };
    for (let attempt = 1; ; attempt += 1) {
      try {
        await this.api.joinSwarm(url, request);
        return;
      } catch (error) {
        if (attempt >= joinAttemptsMax || !isTransient(error)) throw error;
        await pause(driver.features.slow ? slowJoinRetryMs : joinRetryMs);
        // The join may have succeeded even though its response was lost.
        if (await this.api.inSwarm(url)) return;
      }
    }
  }

  async #powerOn(record: MachineRecord): Promise<void> {
    await this.#start(record);
    await this.#waitUntilReady(record);
  }

  async #start(record: MachineRecord): Promise<void> {
    await this.driver(record.driver).start(record);
    await this.faults.afterPowerOn(record);
  }

  async #waitUntilReady(record: MachineRecord): Promise<void> {
    if (!isProvisioned(record)) return;
    const driver = this.driver(record.driver);
    const { readyMs, startWork, slow: isSlow } = driver.features;
    const startedAt = Date.now();
    let deadline = startedAt + readyMs;
    const initialCpuSeconds = await driver.cpuSeconds(record);
    let cpuAtLastProgress = 0;
    const daemonPids = new Set<number>();
    let daemonLastSeenAt = Date.now();
    for (;;) {
      if (await this.api.ping(driver.url(record), isSlow ? slowPingMs : pingTimeoutMs)) return;
      const pid = await driver.daemonPid(record);
      if (pid !== null) {
        daemonPids.add(pid);
        daemonLastSeenAt = Date.now();
      }
      const cpuUsed = (await driver.cpuSeconds(record)) - initialCpuSeconds;
      if (startWork !== null && cpuUsed - cpuAtLastProgress >= startWork.stepSeconds) {
        cpuAtLastProgress = cpuUsed;
        if (cpuUsed < startWork.maxSeconds) deadline = Date.now() + readyMs;
      }
      const reason =
        (await driver.state(record)) !== "Running"
          ? "the machine stopped"
          : daemonPids.size > daemonStartsMax
            ? `shoald has exited ${daemonPids.size - 1} times`
            : Date.now() - daemonLastSeenAt > daemonAbsentMs
              ? "shoald has exited"
              : Date.now() > deadline
                ? `the API at ${driver.url(record)} did not respond within ${readyMs / 1000} s`
                : null;
      if (reason !== null) {
        throw failure(
          "unavailable",
          `waiting for machine ${record.name}: ${reason}. Last log lines: ${await driver.logTail(record)}`,
        );
      }
      // Each poll slows down an emulated machine, so poll less often over time.
      await pause(isSlow ? Math.max(slowPollMs, (Date.now() - startedAt) / 20) : pollIntervalMs);
    }
  }

  async #powerOffAfterFailure(record: MachineRecord, cause: unknown): Promise<void> {
    if (!this.driver(record.driver).features.power) return;
    try {
      await this.driver(record.driver).kill(record);
    } catch (error) {
      const combined = `${errorMessage(cause)}; powering it off also failed: ${errorMessage(error)}`;
      await this.store.save({ ...record, error: combined });
    }
  }

  async #rejectIfInState(record: MachineRecord, state: MachineState): Promise<void> {
    if ((await this.driver(record.driver).state(record)) !== state) return;
    const stateName = state.toLowerCase();
    throw new AlreadyInState(`Host "${record.name}" is already ${stateName}`, record.name);
  }
}

/** Throws `failed-precondition` if the machine was created with --no-provision and has not been provisioned since. */
export function requireProvisioned(record: MachineRecord): void {
  if (isProvisioned(record)) return;
  throw failure(
    "failed-precondition",
    `machine ${record.name} was created with --no-provision; run "shoal machine provision ${record.name}" to install Shoal and manage it`,
  );
}

/**
 * The pre-create check failed, and nothing was created. As in docker-machine, the command exits
 * with code 3.
 */
export class PreCreateFailure extends Error {
  override readonly name = "PreCreateFailure";
  constructor(machine: string, cause: unknown) {
    super(`Error with pre-create check of machine ${machine}: ${errorMessage(cause)}`, { cause });
  }
}

/** The error for an attempt to start a running machine or to stop a stopped machine. */
export class AlreadyInState extends Error {
  override readonly name = "AlreadyInState";
  readonly machine: string;
  constructor(message: string, machine: string) {
    super(message);
    this.machine = machine;
  }
}

/**
 * Returns whether a join error is transient, such as a missing leader, a membership change or a
 * broken connection.
 */
function isTransient(error: unknown): boolean {
  const code = (error as { code?: unknown }).code;
  return code === "unavailable" || isTransientApiError(error);
}

async function withTimeout<T>(work: Promise<T>, ms: number): Promise<T | null> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<null>((resolve) => {
    timer = setTimeout(() => resolve(null), ms);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
  }
}
