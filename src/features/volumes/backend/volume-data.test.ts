/** `shoal volume rm` and `adopt` ask the node what it has before they give up any data. */
import { describe, expect, test } from "vitest";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { aDescription, instant } from "../../../model/testing/rows.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import type { VolumeProbe } from "../../../wire/volumes.ts";
import { ana } from "../../access/control/testing/forbidden-specs.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { testCopy } from "../control/testing/volume-fixture.ts";
import {
  createVolumeRows,
  insertNamesake,
  insertVolume,
  moveToN2,
  type VolumeRows,
} from "../control/testing/volume-rows.ts";
import type { VolumeBackup } from "../model/volume-backup.ts";
import { createVolumeDataBackend, type VolumeDataOptions } from "./volume-data.ts";

interface Case extends VolumeRows {
  readonly probe?: VolumeProbe;
  readonly user?: UserSpec;
  readonly node?: string;
  readonly isForced?: boolean;
}

const name = "shop_db";
const keptFrom = { name, at: instant(1) };

function open({ probe = { result: "data", copyId: "valid" }, user, ...rows }: Case) {
  const state = createVolumeRows(rows);
  const deletions: string[] = [];
  const store = {
    restrictedUser: user ?? null,
    linearizedState: async () => ({ view: state.view() }),
    change: async (_name: string, build: (view: View) => { group: ActionGroup }) =>
      state.apply(2, { proposalId: "p", at: instant(1), groups: [build(state.view()).group] }),
  };
  const backend = createVolumeDataBackend({
    ...({ store } as unknown as VolumeDataOptions),
    random: createTestRandom(1),
    async askNode({ id }, request) {
      if (request.operation === "remove") deletions.push(`${request.copyId} on ${id}`);
      return probe;
    },
  });
  return { backend, deletions, volume: () => findVolume(state.view(), name) };
}

describe("a removal", () => {
  const ordinary = { volume: null, others: [insertNamesake("n2")] };
  const data = (stack: string): VolumeProbe => ({ result: "data", stack });
  const backup = (fields: object) => ({ backup: { job: null, ...fields } as VolumeBackup });

  test.for<[string, Case, string]>([
    ["the only copy", { volume: { sizeBytes: 1 } }, "(1 MiB) is the only copy, and has no backup"],
    [
      "data with a spare copy",
      { volume: { copies: [testCopy("standby", "n2", "spare")] } },
      "its spare copies are deleted as well",
    ],
    [
      "data with a backup",
      { volume: backup({ last: { snapshot: { time: 0 } } }) },
      "all writes since its backup of 1970",
    ],
    ["a kept copy", { volume: { keptFrom } }, "may have writes that volume shop_db lacks"],
    [
      "an ordinary volume with data",
      { ...ordinary, probe: data("shop") },
      "--force --node n2 shop_db",
    ],
  ])("of %s needs force", async ([, given, message]) => {
    const { backend, deletions, volume } = open(given);
    const before = volume();
    await expect(backend.remove({ name, node: null, isForced: false })).rejects.toThrow(message);
    expect([deletions, volume()]).toEqual([[], before]);
    await backend.remove({ name, node: null, isForced: true });
    expect([deletions, volume()]).toEqual([[before ? "valid on n1" : "null on n2"], undefined]);
  });

  test.for<[string, Case, string]>([
    ["during a move", { volume: { transfer: moveToN2 } }, "a transfer to n2 is in progress"],
    ["during a backup", { volume: backup({ job: { kind: "backup" } }) }, "it is being backed up"],
    ["while it is ambiguous", { volume: { state: "ambiguous" } }, "choose one"],
    ["while its node is down", { nodes: { n1: { state: "down" } } }, "its node n1 is down"],
    [
      "on an earlier release",
      { nodes: { n1: { description: aDescription() } } },
      "runs an earlier release",
    ],
    [
      "if the node has another copy",
      { probe: { result: "data", copyId: "other" } },
      "is being replaced",
    ],
    ["if the named node has a copy", { node: "n2" }, "its copy on n2 is being replaced"],
    ["if the named node has nothing", { node: "n2", probe: { result: "none" } }, "not found on n2"],
    ["if no node has the name", { volume: null }, "not found"],
    [
      "if two nodes have the name",
      { volume: null, others: [insertNamesake("n1"), insertNamesake("n2")] },
      "2 nodes have a volume of this name",
    ],
    ["of another stack's volume", { user: ana, volume: { stack: "blog" } }, "not found"],
    [
      "of another stack's listed volume",
      { user: ana, volume: null, others: [insertNamesake("n2", "blog")] },
      "not found",
    ],
    [
      "if the node names another owner",
      { ...ordinary, user: ana, probe: data("blog") },
      "not found",
    ],
    [
      "of a namesake without an owner",
      { user: ana, node: "n2", probe: { result: "data" } },
      "not found",
    ],
    ["by an operator", { user: { ...ana, role: "operator" } }, "role deployer"],
  ])("is refused %s, even with force", async ([, given, message]) => {
    const { backend, deletions, volume } = open(given);
    const before = volume();
    const request = { name, node: given.node ?? null, isForced: true };
    await expect(backend.remove(request)).rejects.toThrow(message);
    expect([deletions, volume()]).toEqual([[], before]);
  });

  test.for<[string, Case, readonly string[], boolean]>([
    ["an empty volume", { probe: { result: "empty", copyId: "valid" } }, ["valid on n1"], false],
    ["a deployer's volume", { user: ana, isForced: true }, ["valid on n1"], false],
    ["only the row of a missing volume", { volume: { state: "missing" } }, [], false],
    [
      "only the namesake on the named node",
      { node: "n2", probe: { result: "empty" } },
      ["null on n2"],
      true,
    ],
  ])("deletes %s", async ([, given, expected, keepsRow]) => {
    const { backend, deletions, volume } = open(given);
    await backend.remove({ name, node: given.node ?? null, isForced: given.isForced ?? false });
    expect([deletions, volume() !== undefined]).toEqual([expected, keepsRow]);
  });
});

describe("an adoption", () => {
  const missing = { state: "missing", problem: "it has vanished" } as const;
  const insertKept = (fields = {}) =>
    insertVolume({ id: "kept", name: "kept", nodeId: "n2", copyId: "old", keptFrom, ...fields });

  test.for<[string, Case, string]>([
    ["a node without data", { volume: missing, probe: { result: "none" } }, "has no data"],
    ["an empty ordinary volume", { volume: missing, probe: { result: "empty" } }, "has no data"],
    ["a node that is down", { volume: missing, nodes: { n2: { state: "down" } } }, "is not ready"],
    ["a namesake of available data", { others: [insertNamesake("n2")] }, "adopt --force"],
  ])("refuses %s", async ([, given, message]) => {
    const { backend, volume } = open(given);
    await expect(backend.adopt(name, "n2", false)).rejects.toThrow(message);
    expect(volume()?.copyId).toBe("valid");
  });

  test("with force keeps the data that it replaces", async () => {
    const { backend, volume } = open({ others: [insertNamesake("n2")], probe: { result: "data" } });
    await backend.adopt(name, "n2", true);
    const copies = [{ role: "replaced", nodeId: "n1", copyId: "valid" }];
    expect(volume()).toMatchObject({ state: "adopting", nodeId: "n2", copies });
  });

  test.for<[string, Case, string]>([
    ["its volume is gone", { volume: null }, "it no longer exists"],
    ["its node is down", { nodes: { n2: { state: "down" } } }, "which is down"],
    [
      "a container uses it",
      { probe: { result: "in-use", standaloneUser: "tool" } },
      "container tool",
    ],
  ])("refuses a kept copy if %s", async ([, given, message]) => {
    const { backend, volume } = open({ ...given, others: [insertKept()] });
    await expect(backend.adoptCopy(name, "kept")).rejects.toThrow(message);
    expect(volume()?.copyId).not.toBe("old");
  });
});
