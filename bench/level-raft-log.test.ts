/** Runs the Storage test suite of Shoal's Raft log against the LevelDB reference implementation. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { storageSuite } from "../src/raft/testing/storage-suite.ts";
import { openLevelRaftLog } from "./level-raft-log.ts";

storageSuite("the raft log on level", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-level-raft-"));
  return {
    open: () => openLevelRaftLog(directory),
    remove: () => rm(directory, { recursive: true }),
  };
});
