/**
 * Injects, lists and heals machine faults. They are stored in `STORAGE/faults.json`, from which all
 * of the switch's rules are regenerated on each change.
 */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { Driver } from "../driver.ts";
import { isPinned, runInNamespace, switchName } from "../netns/network.ts";
import type { MachineRecord } from "../record.ts";
import { isNotFoundError, type MachineStore, saveAtomically } from "../store.ts";
import { type DelayedPort, delayedPortName, startDelay, stopDelay } from "./delay.ts";
import { addFault, type Fault, type FaultKind, switchRules } from "./fault.ts";

/** The kinds that are implemented by switch rules, which persist while a machine is off. */
const ruleKinds: readonly FaultKind[] = ["partition", "one-way", "loss", "bandwidth"];

export class Faults {
  readonly #store: MachineStore;
  readonly #driver: (name: string) => Driver;

  constructor(store: MachineStore, driver: (name: string) => Driver) {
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
    const record = await this.#requireRunning(fault.machine);
    const others = fault.other === null ? [] : [await this.#requireRunning(fault.other)];
    if (fault.kind !== "delay" && !ruleKinds.includes(fault.kind)) {
      const injector = this.#driver(record.driver).faults[fault.kind];
      if (injector === undefined) throw unsupportedFault(record, fault.kind);
      // Save the fault first, so that a partially injected fault can be healed.
      await this.#updateFaults((faults) => addFault(faults, fault));
      await injector.inject(record, fault);
      return;
    }
    for (const entry of [record, ...others]) {
      if (this.#driver(entry.driver).port(entry) === null)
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
    return await this.#healMatching(
      ({ machine, other }) =>
        names === null || names.includes(machine) || (other !== null && names.includes(other)),
    );
  }

  /**
   * Heals the faults that depend on the machine's processes. This must happen before they are
   * stopped, because a frozen process would not exit.
   */
  async beforePowerOff(name: string): Promise<void> {
    await this.#healMatching(({ machine, kind }) => machine === name && !ruleKinds.includes(kind));
  }

  async #healMatching(matches: (fault: Fault) => boolean): Promise<readonly Fault[]> {
    const healed = (await this.list()).filter(matches);
    for (const fault of healed) {
      const record = await this.#store.find(fault.machine);
      if (record === null) continue;
      if (fault.kind === "delay") await stopDelay(this.#delayedPort(record));
      await this.#driver(record.driver).faults[fault.kind]?.heal(record);
    }
    if (healed.length > 0)
      await this.#updateFaults((faults) => faults.filter((entry) => !matches(entry)));
    return healed;
  }

  async #updateFaults(change: (faults: readonly Fault[]) => readonly Fault[]): Promise<void> {
    await this.#store.withNetworkLock(async () => {
      const faults = change(await this.list());
      const records = new Map(
        (await this.#store.list(() => {})).map((entry) => [entry.name, entry]),
      );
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

function unsupportedFault(record: MachineRecord, kind: string): Error {
  return failure(
    "failed-precondition",
    `machine ${record.name}: the ${record.driver} driver does not support the fault ${kind}`,
  );
}
