// Runs the real Raft log's Storage test suite against the simulated disk, so that violations in the
// simulator can be attributed to the product.
import { storageSuite } from "../src/raft/testing/storage-suite.ts";
import { createDisk } from "./disk.ts";
import { createRandom } from "./random.ts";
import { World } from "./world.ts";

storageSuite("the simulated disk", async () => {
  const world = new World();
  const disk = createDisk("disk", world, createRandom(1), () => {});
  let running = Promise.resolve();
  /** Advances the simulation until the disk operation completes. */
  const finish = async (operation: Promise<void>): Promise<void> => {
    running = running.then(() => world.run(world.now()));
    await Promise.all([operation, running]);
  };
  return {
    async open() {
      const storage = disk.open({ name: "daemon", alive: true, pausedUntil: 0, skewMs: 0 });
      return {
        ...storage,
        save: (change) => finish(storage.save(change)),
        compact: (snapshot, keepFrom) => finish(storage.compact(snapshot, keepFrom)),
      };
    },
    remove: async () => {},
  };
});
