/** The order in which an import copies a volume, and what it leaves in Docker. */
import { expect, test } from "vitest";
import { handOverVolumes, leaveDockerSwarm } from "./finish.ts";
import type { GroupRecord } from "./journal.ts";
import type { Session } from "./session.ts";
import { helperLabel, importLabel } from "./types.ts";

function openHandover(moveResult: string, failing: readonly string[]) {
  const steps: string[] = [];
  const step = (name: string, result?: string) => async () => {
    steps.push(name);
    if (failing.includes(name)) throw new Error(`${name} has failed`);
    return result;
  };
  const volumes = [{ name: "db", node: "n1", directory: "/docker/db" }];
  const record = {
    plan: { name: "shop", volumes, services: [], containers: [] },
  } as unknown as GroupRecord;
  const engine = {
    find: async () => ({ Mountpoint: "/shoal/db", Labels: { [importLabel]: "own" } }),
    get: async () => [],
    listTasks: async () => [],
    listContainers: async () => [],
  };
  const session = {
    journal: { id: "own", nodes: [] },
    settings: { waitMs: 0 },
    print: (line: string) =>
      /^(Stopping|Starting)/.test(line) && steps.push(line.startsWith("Stop") ? "stop" : "start"),
    save: async () => {},
    requireEngines: async () => {},
    waitUntil: async () => {},
    shoal: () => engine,
    operations: () => ({
      moveVolume: step("move", moveResult),
      prepareCopy: step("prepare"),
      stageCopy: step("copy"),
      activateCopy: step("activate"),
      cancelCopy: step("cancel"),
    }),
  };
  return { steps, record, run: () => handOverVolumes(session as unknown as Session, record) };
}

test.for([
  ["done", "move", []],
  ["external", "move", ["/docker/db on n1"]],
  ["needs-copy", "move prepare stop copy activate start", []],
] as const)("a handover whose move returns %s runs once", async ([result, expected, linked]) => {
  const { steps, record, run } = openHandover(result, []);
  await run();
  await run();
  expect([steps.join(" "), record.linkedVolumes]).toEqual([expected, linked]);
});

test.for([
  [["prepare"], "move prepare"],
  [["copy"], "move prepare stop copy start"],
  [["activate"], "move prepare stop copy activate cancel start"],
  [["activate", "cancel"], "move prepare stop copy activate cancel"],
] as const)(
  "if %j fails, the group starts only once no copy can replace its data",
  async ([failing, expected]) => {
    const { steps, record, run } = openHandover("needs-copy", failing);
    await expect(run()).rejects.toThrow(`${failing[0]} has failed`);
    expect([steps.join(" "), record.linkedVolumes]).toEqual([expected, undefined]);
  },
);

test("only the imported swarm is left, and a volume that Docker still has keeps its guard", async () => {
  const changes: string[] = [];
  const guard = (name: string, id = "own") => ({
    Id: name,
    Names: [`/shoal-import-guard-${name}`],
    Labels: { [helperLabel]: id },
  });
  const guards = [
    guard("moved"),
    guard("linked"),
    guard("pending"),
    guard("-left-behind", "other"),
  ];
  const journal = {
    id: "own",
    nodes: [
      { name: "local", dockerId: "local", isLocal: true },
      { name: "remote", dockerId: "remote", isLocal: false },
      { name: "rejoined", dockerId: "earlier", isLocal: false },
    ],
    groups: [
      { plan: { name: "moved" }, linkedVolumes: [] },
      { plan: { name: "linked" }, linkedVolumes: ["/docker/db on local"] },
      { plan: { name: "pending" } },
    ],
  };
  const docker = (node: string) => ({
    get: async () => ({ Swarm: { NodeID: node } }),
    post: async () => changes.push(`${node} leaves`),
    listContainers: async () => (node === "local" ? guards : []),
    remove: async (path: string) => changes.push(`remove ${path}`),
  });
  await leaveDockerSwarm({ journal, docker, print: () => {} } as unknown as Session);
  expect(changes).toEqual(["remote leaves", "local leaves", "remove /containers/moved"]);
});
