// Goal: the simulated disk keeps Storage's promises, so that a violation is the product's. Method: the suite that the real log runs.
import { storageSuite } from "../src/raft/testing/storage-suite.ts";
import { createDisk } from "./disk.ts";
import { createRandom } from "./random.ts";
import { World } from "./world.ts";

storageSuite("the simulated disk", async () => {
  const world = new World();
  const disk = createDisk("disk", world, createRandom(1), () => {});
  let running = Promise.resolve();
  /** Lets the world do what was just asked of the disk. */
  const finish = async (asked: Promise<void>): Promise<void> => {
    running = running.then(() => world.run(world.now()));
    await Promise.all([asked, running]);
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
