/** The entry point of the thread that measures a directory. */
import { parentPort, workerData } from "node:worker_threads";
import { type WalkRequest, walkDirectory } from "./walk.ts";

parentPort?.postMessage(walkDirectory(workerData as WalkRequest));
