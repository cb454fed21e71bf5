/**
 * Injects, lists and heals machine faults. They are stored in `STORAGE/faults.json`, from which all
 * of the switch's rules are regenerated on each change.
 */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import type { Driver, FaultInjector } from "../driver.ts";
import { isPinned, runInNamespace, switchName } from "../netns/network.ts";
import type { MachineRecord } from "../record.ts";
import { isNotFoundError, type MachineStore, saveAtomically } from "../store.ts";
import { type DelayedPort, delayedPortName, startDelay, stopDelay } from "./delay.ts";
import {
  addFault,
  type Fault,
  type FaultKind,
  isSameFault,
  ruleKinds,
  switchRules,
} from "./fault.ts";
import { assignNewAddress } from "./new-address.ts";

/** The kinds that are healed by removing files, which a read-only disk prevents. */
const fileKinds: readonly FaultKind[] = ["full-disk", "no-inodes"];

export class Faults {
  readonly #store: MachineStore;
  readonly #driver: (name: string) => Driver;
  readonly #restart: (name: string) => Promise<void>;

  constructor(
    store: MachineStore,
    driver: (name: string) => Driver,
    restart: (name: string) => Promise<void>,
  ) {
    this.#restart = restart;
    this.#store = store;
    this.#driver = driver;
  }

  async list(): Promise<readonly Fault[]> {
    let text: string;
    try {
      text = await readFile(this.#file(), "utf8");
    } catch (error) {
      if (isNotFoundError(error)) return [];
      throw error;
    }
    const value = JSON.parse(text) as { version?: unknown; faults?: unknown };
    if (value.version !== 1 || !Array.isArray(value.faults)) {
      throw failure(
        "internal",
        `reading ${this.#file()}: it is not a version 1 fault list; remove it`,
      );
    }
    return value.faults as readonly Fault[];
  }

  /**
   * Injects a fault into running machines. Throws `failed-precondition` if the driver does not
   * support it.
   */
  async inject(fault: Fault): Promise<void> {
    const record = await this.#store.get(fault.machine);
    const injector = this.#injector(record, fault);
    if (injector?.persists !== true) await this.#requireRunning(fault.machine);
    const others = fault.other === null ? [] : [await this.#requireRunning(fault.other)];
    if (fault.kind === "new-address") return await assignNewAddress(this.#store, fault.machine);
    if (fault.kind !== "delay" && !ruleKinds.includes(fault.kind)) {
      if (injector === undefined) throw unsupportedFault(record, fault.kind);
      injector.check?.(record);
      const active = await this.list();
      rejectConflict(active, fault);
      // Save the fault first, so that a partially injected fault can be healed.
      await this.#updateFaults((faults) => addFault(faults, fault));
      try {
        await injector.inject(record, fault);
      } catch (error) {
        const isNew = !active.some((entry) => isSameFault(entry, fault));
        // If this fails as well, the fault stays in the list.
        if (isNew) await this.#healAll([fault]).catch(() => {});
        throw error;
      }
      return;
    }
    for (const entry of [record, ...others]) {
      const driver = this.#driver(entry.driver);
      const lacksOffloadControl = fault.kind === "mtu" && !driver.setSegmentationOffload;
      if (driver.port(entry) === null || lacksOffloadControl)
        throw unsupportedFault(entry, fault.kind);
    }
    if (fault.kind === "delay") {
      await startDelay(this.#delayedPort(record), fault.delayMs, fault.jitterMs);
    }
    await this.#updateFaults((faults) => addFault(faults, fault));
  }

  /**
   * Heals all faults of the given machines, or of all machines if `names` is null. Returns the
   * healed faults.
   */
  async heal(names: readonly string[] | null): Promise<readonly Fault[]> {
    const faults = (await this.list()).filter(
      ({ machine, other }) =>
        names === null || names.includes(machine) || (other !== null && names.includes(other)),
    );
    const needRestart: Fault[] = [];
    for (const fault of faults) {
      const record = await this.#store.find(fault.machine);
      if (record === null || this.#injector(record, fault)?.endsWithRestart !== true) continue;
      if ((await this.#driver(record.driver).state(record)) !== "Stopped") needRestart.push(fault);
    }
    await this.#healAll(faults.filter((fault) => !needRestart.includes(fault)));
    // The restart removes the fault from the list.
    for (const { machine } of needRestart) await this.#restart(machine);
    return faults;
  }

  /**
   * Heals the faults that depend on the machine's processes. This must happen before they are
   * stopped, because a frozen process would not exit.
   */
  async beforePowerOff(name: string): Promise<void> {
    const record = await this.#store.get(name);
    await this.#healAll(
      (await this.list()).filter(
        (fault) =>
          fault.machine === name &&
          !ruleKinds.includes(fault.kind) &&
          this.#injector(record, fault)?.persists !== true,
      ),
    );
  }

  /** Applies the faults that outlast a restart to a machine that has just started. */
  async afterPowerOn(record: MachineRecord): Promise<void> {
    if (!limitsPacketSize(await this.list())) return;
    await this.#driver(record.driver).setSegmentationOffload?.(record, false);
  }

  async #healAll(faults: readonly Fault[]): Promise<void> {
    // A frozen process cannot be killed, and a slow disk delays the removal of files.
    const rank = ({ kind }: Fault): number => ["slow-disk", "freeze"].indexOf(kind);
    // Later faults come first, because one mount can hide another.
    for (const fault of faults.toReversed().sort((a, b) => rank(b) - rank(a))) {
      const record = await this.#store.find(fault.machine);
      if (record === null) continue;
      if (fault.kind === "delay") await stopDelay(this.#delayedPort(record));
      await this.#injector(record, fault)?.heal(record, fault);
    }
    if (faults.length === 0) return;
    await this.#updateFaults((all) =>
      all.filter((entry) => !faults.some((fault) => isSameFault(entry, fault))),
    );
  }

  #injector(record: MachineRecord, fault: Fault): FaultInjector | undefined {
    return this.#driver(record.driver).faults[fault.kind];
  }

  async #updateFaults(change: (faults: readonly Fault[]) => readonly Fault[]): Promise<void> {
    await this.#store.withNetworkLock(async () => {
      const before = await this.list();
      const faults = change(before);
      const records = new Map(
        (await this.#store.list(() => {})).map((entry) => [entry.name, entry]),
      );
      if (limitsPacketSize(before) !== limitsPacketSize(faults)) {
        const hasOffload = !limitsPacketSize(faults);
        for (const record of records.values()) {
          await this.#driver(record.driver).setSegmentationOffload?.(record, hasOffload);
        }
      }
      const delayed = new Set(
        faults.filter(({ kind }) => kind === "delay").map((fault) => fault.machine),
      );
      const rules = switchRules(faults, (name) => {
        const record = records.get(name);
        const port = record === undefined ? null : this.#driver(record.driver).port(record);
        return port !== null && delayed.has(name) ? delayedPortName(port) : port;
      });
      const namespace = switchName(this.#store.hash);
      if (isPinned(namespace)) {
        const nftResult = await runInNamespace(namespace, ["nft", "-f", "-"], rules);
        if (nftResult.code !== 0) {
          throw failure(
            "internal",
            `changing the rules of the machines' switch: ${nftResult.stderr.trim()}; it needs the package nftables`,
          );
        }
      }
      if (faults.length === 0) await rm(this.#file(), { force: true });
      else await saveAtomically(this.#file(), `${JSON.stringify({ version: 1, faults })}\n`);
    });
  }

  async #requireRunning(name: string): Promise<MachineRecord> {
    const record = await this.#store.get(name);
    const state = await this.#driver(record.driver).state(record);
    if (state === "Stopped") {
      throw failure(
        "failed-precondition",
        `machine ${name} is not running; start it with "shoal machine start ${name}"`,
      );
    }
    return record;
  }

  #delayedPort(record: MachineRecord): DelayedPort {
    return {
      switchName: switchName(this.#store.hash),
      port: this.#driver(record.driver).port(record) ?? "",
      directory: this.#store.directory(record.name),
    };
  }
  #file(): string {
    return join(this.#store.path, "faults.json");
  }
}

function limitsPacketSize(faults: readonly Fault[]): boolean {
  return faults.some(({ kind }) => kind === "mtu");
}

function rejectConflict(active: readonly Fault[], fault: Fault): void {
  const conflict = active.find(
    ({ machine, kind }) =>
      machine === fault.machine &&
      ((kind === "read-only-disk" && fileKinds.includes(fault.kind)) ||
        (fault.kind === "read-only-disk" && fileKinds.includes(kind))),
  );
  if (conflict === undefined) return;
  throw failure(
    "failed-precondition",
    `machine ${fault.machine}: the fault ${fault.kind} cannot be combined with ${conflict.kind}; run "shoal machine heal ${fault.machine}" first`,
  );
}

function unsupportedFault(record: MachineRecord, kind: string): Error {
  return failure(
    "failed-precondition",
    `machine ${record.name}: the ${record.driver} driver does not support the fault ${kind}`,
  );
}
