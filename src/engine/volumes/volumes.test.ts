/** Which volumes a prune, a removal and the removal of a container delete. */
import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import type { Volume } from "../../model/volume.ts";
import { FakeClock } from "../../worker/testing/fake-clock.ts";
import { Volumes, type VolumesOptions } from "./volumes.ts";

const mounting = (id: string) =>
  ({
    id,
    state: "exited",
    host: {},
    mounts: [{ kind: "volume", source: "db" }],
  }) as unknown as Container;

async function open(fields: Partial<Volume>, containers: readonly Container[] = [], error?: Error) {
  const saved = new Map([
    ["db", { name: "db", labels: {}, options: {}, containerId: null, ...fields }],
  ]);
  const store = {
    load: async () => ({ volumes: [...saved.values()], foreign: [] }),
    save: async (volume: Volume) => saved.set(volume.name, volume),
    remove: async ({ name }: Volume) => (error ? Promise.reject(error) : saved.delete(name)),
    unmount: async () => {},
    diskUsage: async () => 5,
    hasOwnData: async () => true,
  };
  const options = { store, containers: () => containers, events: { publish: () => {} } };
  const volumes = new Volumes({
    ...(options as unknown as VolumesOptions),
    clock: new FakeClock(),
    log: silentLog,
  });
  await volumes.open();
  return { volumes, saved };
}

test.for<[string, Partial<Volume>, readonly Container[], string, boolean]>([
  ["a stopped container's volume", {}, [mounting("a")], "volume is in use - [a]", false],
  ["a sealed volume", { copyId: "c", isSealed: true }, [], "it is being moved", false],
  ["a managed volume", { copyId: "c" }, [], "it is a managed volume", true],
  [
    "a kept copy",
    { keptFrom: { name: "other" } as Volume["keptFrom"] },
    [],
    "the former data",
    true,
  ],
])("%s survives a prune and a removal", async ([, fields, containers, message, yieldsToForce]) => {
  const { volumes, saved } = await open(fields, containers);
  expect(await volumes.prune(["db"])).toEqual({ removed: [], bytes: 0 });
  await expect(volumes.remove("db", false)).rejects.toThrow(message);
  expect(saved.size).toBe(1);
  if (yieldsToForce) await volumes.remove("db", true);
  else await expect(volumes.remove("db", true)).rejects.toThrow(message);
  expect(saved.size).toBe(yieldsToForce ? 0 : 1);
});

test("a prune reports only what it has deleted", async () => {
  const prune = async (error?: Error) => (await open({}, [], error)).volumes.prune(["db", "gone"]);
  expect(await prune()).toEqual({ removed: ["db"], bytes: 5 });
  expect(await prune(failure("conflict", "a mount"))).toEqual({ removed: [], bytes: 0 });
  await expect(prune(new Error("EIO"))).rejects.toThrow("EIO");
});

test.for<[string, string | null, readonly string[], boolean, string | null | undefined]>([
  ["deletes its anonymous volume", "a", ["a"], false, undefined],
  ["keeps it on request", "a", ["a"], true, null],
  ["hands it to another container", "a", ["a", "b"], false, "b"],
  ["leaves another container's", "b", ["a", "b"], false, "b"],
  ["leaves a named volume", null, ["a"], false, null],
])("the removal of a container %s", async ([, containerId, ids, keepsAnonymous, owner]) => {
  const { volumes, saved } = await open({ containerId }, ids.map(mounting));
  await volumes.detach(mounting("a"), keepsAnonymous);
  expect(saved.get("db")?.containerId).toBe(owner);
});
