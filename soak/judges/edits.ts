/** Judges the edits of a project by the rows, the site, the commands' output and the services. */
import { BrokenPromise } from "../promises.ts";
import type { Acknowledgement, Outcome, Table } from "../site.ts";
import type { Mount, Service } from "../state.ts";
import { describeMissing } from "./rows.ts";

/** The rows that each database has acknowledged, and the servers that did so. */
export class DatabaseLedger {
  readonly #rows = new Map<string, string[]>();
  /** For each database, the time of each server's last row by the time at which it started. */
  readonly #servers = new Map<string, Map<number, number>>();
  #written = 0;
  acknowledgedCount = 0;

  nextRow(): string {
    return `row-${++this.#written}`;
  }

  acknowledge(row: string, { database, startedAt, writtenAt }: Acknowledgement): void {
    const rows = this.#rows.get(database) ?? [];
    rows.push(row);
    this.#rows.set(database, rows);
    const servers = this.#servers.get(database) ?? new Map<number, number>();
    this.#servers.set(database, servers.set(startedAt, writtenAt));
    this.acknowledgedCount += 1;
  }

  /** Fails if a server has written to a database after another one had started on it. */
  checkWriters(): void {
    for (const [database, servers] of this.#servers) {
      const runs = [...servers].sort(([a], [b]) => a - b);
      for (const [index, [, writtenAt]] of runs.entries()) {
        const overlapMs = writtenAt - (runs[index + 1]?.[0] ?? writtenAt);
        if (overlapMs <= 0) continue;
        const details = `a server of database ${database} acknowledged a row ${Math.ceil(overlapMs)} ms after the next one had started`;
        throw new BrokenPromise("one-writer", "two servers ran on one database", details);
      }
    }
  }

  /** Reads a database, and fails if it lacks a row that it had acknowledged before. */
  async verify(read: () => Promise<Table>): Promise<string> {
    const counts = new Map([...this.#rows].map(([database, { length }]) => [database, length]));
    const { database, rows } = await read();
    const required = this.#rows.get(database)?.slice(0, counts.get(database) ?? 0) ?? [];
    const lost = describeMissing(required, rows.join("\n"));
    if (lost !== null) throw new BrokenPromise("edits", "an edit has lost acknowledged rows", lost);
    return database;
  }
}

/** Something that a command had to announce. One of the words must be in its warnings. */
export interface Loss {
  readonly kind: "hides data" | "opens a site";
  readonly description: string;
  readonly words: readonly string[];
}

export const openedSite: Loss = {
  kind: "opens a site",
  description: "the site asked for a password, and then served a request without one",
  words: ["password", "passwords", "shoal.http.auth"],
};

/** Of the volumes that each replica has for itself, it names that of the first. */
export function listWrittenVolumes({ Spec }: Service): readonly Mount[] {
  const { Mounts = [] } = Spec.TaskTemplate.ContainerSpec;
  return Mounts.filter(
    ({ Type, Source, ReadOnly }) => Type === "volume" && Source && !ReadOnly,
  ).map((mount) => ({ ...mount, Source: mount.Source.replace("{{.Task.Slot}}", "1") }));
}

/**
 * Returns the volumes that a service no longer finds at their path, and those of removed services
 * that no other service has.
 */
export function findHiddenVolumes(
  before: readonly Service[],
  after: readonly Service[],
): readonly Loss[] {
  return before.flatMap((service) => {
    const { Name } = service.Spec;
    const same = after.find(({ Spec }) => Spec.Name === Name);
    const kept = (same ? [same] : after).flatMap(listWrittenVolumes);
    return listWrittenVolumes(service)
      .filter(({ Source, Target }) =>
        kept.every((mount) => mount.Source !== Source || (same && mount.Target !== Target)),
      )
      .map(({ Source, Target }) => ({
        kind: "hides data",
        description: `${Name} had volume ${Source} at ${Target}`,
        words: [Source],
      }));
  });
}

/** A database that a service answers with. */
export interface Served {
  readonly database: string;
  readonly service: string;
  /** The volume at its data directory, if the service's spec has one. */
  readonly volume: string | undefined;
}

export function findHiddenDatabases(
  before: readonly Served[],
  after: readonly Served[],
): readonly Loss[] {
  return before
    .filter(({ database }) => after.every((served) => served.database !== database))
    .map(({ database, service, volume }) => ({
      kind: "hides data",
      description: `${service} served database ${database}, which no service has any more`,
      words: [volume ?? service],
    }));
}

export interface Command {
  readonly line: string;
  readonly outcome: Outcome;
}

/** Matches the lines with which a command reports its writes. */
export const writePattern: RegExp =
  /^((Creating|Updating|Removing) (service|network|secret|config) |Service \S+ is (unchanged|removed)|Revision \d+ of stack )/m;

/** A command that fails without reporting a write claims that it has changed nothing. */
export const isRefusal = ({ code, out }: Outcome): boolean => code !== 0 && !writePattern.test(out);

export const hasReturned = ({ err }: Outcome): boolean => /the stack has returned/.test(err);

/** Fails unless one of the commands has named each loss before its first write, and was free to go on. */
export function checkAnnounced(losses: readonly Loss[], commands: readonly Command[]): void {
  const accepted = commands.filter(({ outcome }) => !isRefusal(outcome));
  const output = accepted.map(({ line, outcome }) => `$ ${line}\n${toText(outcome)}`).join("");
  for (const { kind, description, words } of losses) {
    const details = `${description}\n${output}`;
    const announcers = accepted.filter(({ outcome: { preamble = "" } }) =>
      preamble.split(/[^\w.-]+/).some((word) => words.includes(word.replace(/\.$/, ""))),
    );
    if (announcers.length === 0)
      throw new BrokenPromise("edits", `an edit ${kind} without a warning before it`, details);
    // The flag does not refuse a deployment for what only its failure would cause.
    const isForbidden = ({ line, outcome }: Command) =>
      line.includes("--fail-on-loss") && !hasReturned(outcome);
    if (announcers.every(isForbidden))
      throw new BrokenPromise("edits", `an edit ${kind} in spite of --fail-on-loss`, details);
  }
}

/** `before` and `after` describe the objects of the swarm, one in each line. */
export function checkUnchanged(
  { outcome }: Command,
  before: readonly string[],
  after: readonly string[],
): void {
  const changes = [
    ...before.filter((line) => !after.includes(line)).map((line) => `- ${line}`),
    ...after.filter((line) => !before.includes(line)).map((line) => `+ ${line}`),
  ];
  if (changes.length === 0) return;
  const details = `${toText(outcome)}${changes.join("\n")}`;
  throw new BrokenPromise("refusals", "a refused command has changed the swarm", details);
}

export const toText = ({ out, err }: Outcome): string => (out === err ? out : err + out);
