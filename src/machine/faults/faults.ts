/** Faults on machines: made, listed and healed. The list is `STORAGE/faults.json`; the switch's rules are made from it as a whole. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { Driver } from "../driver.ts";
import { inside, isPinned, switchName } from "../netns/network.ts";
import type { MachineRecord } from "../record.ts";
import { isMissing, type MachineStore, saveAtomically } from "../store.ts";
import { type DelayedPort, delayedPortName, startDelay, stopDelay } from "./delay.ts";
import { addFault, type Fault, type FaultKind, switchRules } from "./fault.ts";

/** Kinds that the switch makes by rules, which stay while a machine is off. */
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
      if (isMissing(error)) return [];
      throw error;
    }
    const value = JSON.parse(text) as { version?: unknown; faults?: unknown };
    if (value.version !== 1 || !Array.isArray(value.faults)) {
      throw failure("internal", `reading ${this.#file()}: it is no list of version 1; remove it`);
    }
    return value.faults as readonly Fault[];
  }

  /** Makes a fault on running machines. Throws `failed-precondition` by the driver's name when it cannot. */
  async inject(fault: Fault): Promise<void> {
    const record = await this.#running(fault.machine);
    const others = fault.other === null ? [] : [await this.#running(fault.other)];
    if (fault.kind !== "delay" && !ruleKinds.includes(fault.kind)) {
      const maker = this.#driver(record.driver).faults[fault.kind];
      if (maker === undefined) throw cannot(record, fault.kind);
      // Saved first: what was made in part is healed too.
      await this.#change((faults) => addFault(faults, fault));
      await maker.make(record, fault);
      return;
    }
    for (const one of [record, ...others]) {
      if (this.#driver(one.driver).port(one) === null) throw cannot(one, fault.kind);
    }
    if (fault.kind === "delay") {
      await startDelay(this.#link(record), fault.delayMs, fault.jitterMs);
    }
    await this.#change((faults) => addFault(faults, fault));
  }

  /** Ends all faults of these machines, or with null all there are. Answers those that it ended. */
  async heal(names: readonly string[] | null): Promise<readonly Fault[]> {
    return await this.#end(
      ({ machine, other }) =>
        names === null || names.includes(machine) || (other !== null && names.includes(other)),
    );
  }

  /** Ends what cannot outlive the machine's processes. Needed before they are ended: a frozen one would not go. */
  async beforePowerOff(name: string): Promise<void> {
    await this.#end(({ machine, kind }) => machine === name && !ruleKinds.includes(kind));
  }

  async #end(isMeant: (fault: Fault) => boolean): Promise<readonly Fault[]> {
    const ended = (await this.list()).filter(isMeant);
    for (const fault of ended) {
      const record = await this.#store.find(fault.machine);
      if (record === null) continue;
      if (fault.kind === "delay") await stopDelay(this.#link(record));
      await this.#driver(record.driver).faults[fault.kind]?.heal(record);
    }
    if (ended.length > 0) await this.#change((faults) => faults.filter((one) => !isMeant(one)));
    return ended;
  }

  async #change(change: (faults: readonly Fault[]) => readonly Fault[]): Promise<void> {
    await this.#store.networkLocked(async () => {
      const faults = change(await this.list());
      const records = new Map((await this.#store.list(() => {})).map((one) => [one.name, one]));
      const delayed = new Set(faults.filter(({ kind }) => kind === "delay").map((f) => f.machine));
      const rules = switchRules(faults, (name) => {
        const record = records.get(name);
        const port = record === undefined ? null : this.#driver(record.driver).port(record);
        return port !== null && delayed.has(name) ? delayedPortName(port) : port;
      });
      const where = switchName(this.#store.hash);
      if (isPinned(where)) {
        const loaded = await inside(where, ["nft", "-f", "-"], rules);
        if (loaded.code !== 0) {
          throw failure(
            "internal",
            `changing the rules of the machines' switch: ${loaded.stderr.trim()}; it needs the package nftables`,
          );
        }
      }
      if (faults.length === 0) await rm(this.#file(), { force: true });
      else await saveAtomically(this.#file(), `${JSON.stringify({ version: 1, faults })}\n`);
    });
  }

  async #running(name: string): Promise<MachineRecord> {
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

  #link(record: MachineRecord): DelayedPort {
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

function cannot(record: MachineRecord, kind: string): Error {
  return failure(
    "failed-precondition",
    `machine ${record.name}: the ${record.driver} driver cannot make the fault ${kind}`,
  );
}
