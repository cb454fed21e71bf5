/** The entry point of the thread that searches logs. */
import { parentPort } from "node:worker_threads";
import { createScanServer } from "./scan-server.ts";

parentPort?.on(
  "message",
  createScanServer((id, step) => parentPort?.postMessage({ id, step })),
);
