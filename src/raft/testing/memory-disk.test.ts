/**
 * Runs the Storage contract tests against the in-memory implementation that the core's tests use.
 */
import { MemoryDisk, memoryStorage } from "./memory-disk.ts";
import { storageSuite } from "./storage-suite.ts";

storageSuite("memoryStorage()", async () => {
  const disk = new MemoryDisk();
  return { open: async () => memoryStorage(disk), remove: async () => {} };
});
