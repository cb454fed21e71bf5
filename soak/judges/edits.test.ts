import { describe, expect, test } from "vitest";
import type { Service } from "../state.ts";
import {
  type Command,
  checkAnnounced,
  checkUnchanged,
  DatabaseLedger,
  findHiddenDatabases,
  findHiddenVolumes,
  isRefusal,
  type Loss,
  openedSite,
} from "./edits.ts";

/** Each entry is a database, the start of its server, and the time of a row. */
function aLedger(...entries: readonly (readonly [string, number, number])[]): DatabaseLedger {
  const ledger = new DatabaseLedger();
  for (const [database, startedAt, writtenAt] of entries)
    ledger.acknowledge(ledger.nextRow(), { database, startedAt, writtenAt });
  return ledger;
}

describe("the rows", () => {
  const table =
    (database: string, ...rows: string[]) =>
    async () => ({ database, rows });

  test("a database needs the rows that it has acknowledged, and no others", async () => {
    const ledger = aLedger(["a", 0, 1], ["b", 0, 2], ["a", 0, 3]);
    expect(await ledger.verify(table("a", "row-1", "row-3"))).toBe("a");
    expect(await ledger.verify(table("new"))).toBe("new");
    await expect(ledger.verify(table("a", "row-1"))).rejects.toThrow(/1 of 2 rows.* row-3/);
  });

  test("a row that is acknowledged during the read is required only by the next one", async () => {
    const ledger = aLedger();
    const read = async () => {
      ledger.acknowledge("late", { database: "a", startedAt: 0, writtenAt: 1 });
      return { database: "a", rows: [] };
    };
    await ledger.verify(read);
    await expect(ledger.verify(table("a"))).rejects.toThrow("lost acknowledged rows");
  });

  test("servers may follow each other, and those of two databases may overlap", () => {
    expect(() => aLedger(["a", 0, 9], ["a", 10, 11], ["b", 5, 20]).checkWriters()).not.toThrow();
  });

  test("a row after the start of the next server is a second writer, also without turns", () => {
    expect(() => aLedger(["a", 0, 12], ["a", 10, 15]).checkWriters()).toThrow(
      /two servers.*\n.* 2 ms/,
    );
  });
});

describe("hidden data", () => {
  /** Reads `NAME SOURCE:TARGET[:ro]...`. */
  function aService(text: string): Service {
    const [Name = "", ...mounts] = text.split(" ");
    const Mounts = mounts.map((mount) => {
      const [Source = "", Target = "", mode] = mount.split(":");
      return { Type: "volume", Source, Target, ReadOnly: mode === "ro" };
    });
    const TaskTemplate = { ContainerSpec: { Image: "", Mounts } };
    return { ID: Name, Spec: { Name, Mode: {}, TaskTemplate } };
  }

  test.each([
    ["a renamed volume", ["db data:/d"], ["db pgdata:/d"], ["data"]],
    ["a moved mount", ["db data:/d"], ["db data:/e"], ["data"]],
    ["a removed service", ["db data:/d", "web"], ["web"], ["data"]],
    ["a volume that only another service keeps", ["db data:/d"], ["db", "dump data:/d"], ["data"]],
    ["a renamed service", ["db data:/d"], ["pg data:/d"], []],
    ["a removed backup tool", ["db data:/d", "dump data:/b"], ["db data:/d"], []],
    ["a removed read-only mount", ["web data:/d:ro"], ["web"], []],
    ["an added volume", ["web"], ["web media:/m"], []],
  ])("%s", (_, before, after, hidden) => {
    const losses = findHiddenVolumes(before.map(aService), after.map(aService));
    expect(losses.flatMap(({ words }) => words)).toEqual(hidden);
  });

  test("a database is hidden if no service answers with it, whatever the specs say", () => {
    const served = { database: "a", service: "db", volume: "data" };
    expect(findHiddenDatabases([served], [{ ...served, service: "pg" }])).toEqual([]);
    const [loss] = findHiddenDatabases([served], [{ ...served, database: "b" }]);
    expect(loss?.words).toEqual(["data"]);
  });
});

describe("announcements", () => {
  const hidden: Loss = { kind: "hides data", description: "", words: ["mart_data"] };
  const warning = "the new tasks do not get the data of volume mart_data.\n";
  const out = "Updating service mart_db (id: 1)\n";
  const aCommand = (fields: Partial<Command["outcome"]>, flags = ""): Command => ({
    line: `shoal stack deploy ${flags}`,
    outcome: { code: 0, out, err: warning, preamble: warning, ...fields },
  });

  test("a warning before the first write is enough, also if the deployment then fails", () => {
    expect(() => checkAnnounced([hidden], [aCommand({ code: 1 })])).not.toThrow();
  });

  test.each([
    ["comes after the first write", hidden, [aCommand({ preamble: "" })]],
    ["names another volume", hidden, [aCommand({ preamble: "volume mart_data2 is new" })]],
    ["is about something else", openedSite, [aCommand({})]],
    [
      "is only in an earlier refusal",
      hidden,
      [aCommand({ code: 1, out: "" }), aCommand({ preamble: "" })],
    ],
  ])("a warning that %s breaks the promise", (_, loss, commands) => {
    expect(() => checkAnnounced([loss], commands)).toThrow(`${loss.kind} without a warning`);
  });

  test("a loss with --fail-on-loss breaks the promise, even if it is announced", () => {
    const command = aCommand({}, "--fail-on-loss");
    expect(() => checkAnnounced([hidden], [command])).toThrow("in spite of --fail-on-loss");
  });

  test("a failure without a reported write is a refusal, which must change nothing", () => {
    const refused = aCommand({ code: 1, out: "" });
    const outcomes = [refused, aCommand({ code: 1 }), aCommand({ out: "" })];
    expect(outcomes.map(({ outcome }) => isRefusal(outcome))).toEqual([true, false, false]);
    expect(() => checkUnchanged(refused, ["a", "b"], ["b", "a"])).not.toThrow();
    expect(() => checkUnchanged(refused, ["a"], ["a", "network n"])).toThrow("+ network n");
    expect(() => checkUnchanged(refused, ["a", "task t"], ["a"])).toThrow("- task t");
  });
});
