/**
 * Keeps Shoal's interfaces in a firewalld zone that accepts their traffic.
 * A new zone takes effect only at a reload, which would discard the operator's runtime rules. Shoal therefore
 * never reloads firewalld, and uses the built-in zone `trusted` until its own zone is available.
 */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Log } from "../../lib/log.ts";
import type { ChangeRecord } from "./change-record.ts";
import { hasCode, runProgram } from "./programs.ts";

const shoalZone = "shoal";
const interimZone = "trusted";
/**
 * Exit codes of firewall-cmd. Versions before 0.9 have no policies and reject the option that
 * creates one.
 */
const nameConflictExitCode = 26;
const unknownOptionExitCode = 2;

const definitions = [
  {
    kind: "zone",
    name: shoalZone,
    xml: `<zone target="ACCEPT"><description>Interfaces of Shoal's container networks</description></zone>`,
  },
  {
    kind: "policy",
    name: "shoal-forwarding",
    xml: `<policy target="ACCEPT"><description>Forwarding to Shoal's containers, which Shoal filters itself</description><ingress-zone name="ANY"/><egress-zone name="${shoalZone}"/></policy>`,
  },
];

const firewallCmd = (...args: readonly string[]) => runProgram("firewall-cmd", args);

export interface ZonePlan {
  /** The arguments of each call of firewall-cmd. */
  readonly calls: readonly (readonly string[])[];
  /** The interfaces whose zone Shoal manages after the calls. */
  readonly managedInterfaces: readonly string[];
  readonly hasOwnZone: boolean;
}

/**
 * Plans the zone changes from the output of `--list-all-zones`. An interface that another program
 * or the operator put into a zone stays there.
 */
export function planZones(
  listing: string,
  interfaces: readonly string[],
  previouslyManaged: readonly string[],
): ZonePlan {
  const zones = new Map<string, string>();
  let zone = "";
  let hasOwnZone = false;
  for (const line of listing.split("\n")) {
    zone = /^\S+/.exec(line)?.[0] ?? zone;
    hasOwnZone ||= zone === shoalZone;
    const names = /^\s+interfaces:(.*)/.exec(line)?.[1]?.match(/\S+/g) ?? [];
    for (const name of names) zones.set(name, zone);
  }
  const target = hasOwnZone ? shoalZone : interimZone;
  const stillInZone = previouslyManaged.filter((name) =>
    [shoalZone, interimZone].includes(zones.get(name) ?? ""),
  );
  const managedInterfaces = interfaces.filter(
    (name) => !zones.has(name) || stillInZone.includes(name),
  );
  const buildCall = (zoneName: string, verb: string, names: readonly string[]) =>
    names.length === 0
      ? []
      : [[`--zone=${zoneName}`, ...names.map((name) => `--${verb}-interface=${name}`)]];
  const obsoleteIn = (zoneName: string) =>
    stillInZone.filter((name) => !managedInterfaces.includes(name) && zones.get(name) === zoneName);
  const misplaced = managedInterfaces.filter((name) => zones.get(name) !== target);
  const calls = [
    ...buildCall(target, "change", misplaced),
    ...[shoalZone, interimZone].flatMap((zoneName) =>
      buildCall(zoneName, "remove", obsoleteIn(zoneName)),
    ),
  ];
  return { calls, managedInterfaces, hasOwnZone };
}

export class Firewalld {
  readonly #execRoot: string;
  readonly #record: ChangeRecord;
  readonly #log: Log;
  #isZoneDefined = false;

  constructor(execRoot: string, record: ChangeRecord, log: Log) {
    this.#execRoot = execRoot;
    this.#record = record;
    this.#log = log;
  }

  /**
   * Adds `interfaces` to the zone and removes the other interfaces that Shoal added earlier.
   * Rejects with ProgramError.
   */
  async apply(interfaces: readonly string[]): Promise<void> {
    const previouslyManaged = this.#record.list("zoned");
    if (interfaces.length === 0 && previouslyManaged.length === 0) return;
    const plan = planZones(await firewallCmd("--list-all-zones"), interfaces, previouslyManaged);
    await this.#record.add("zoned", ...plan.managedInterfaces);
    for (const args of plan.calls) {
      await firewallCmd(...args);
      this.#log.info(
        { command: args.join(" ") },
        "updated the firewalld zone of Shoal's interfaces",
      );
    }
    await this.#record.set("zoned", plan.managedInterfaces);
    if (!plan.hasOwnZone && !this.#isZoneDefined && interfaces.length > 0) await this.#defineZone();
  }

  /** Adds the zone and its policy to the permanent configuration. */
  async #defineZone(): Promise<void> {
    const path = join(this.#execRoot, "firewalld.xml");
    for (const { kind, name, xml } of definitions) {
      await writeFile(path, xml);
      try {
        await firewallCmd("--permanent", `--new-${kind}-from-file=${path}`, `--name=${name}`);
      } catch (error) {
        if (!hasCode(error, nameConflictExitCode, unknownOptionExitCode)) throw error;
      } finally {
        await rm(path, { force: true });
      }
    }
    this.#isZoneDefined = true;
  }
}
