/** The worker thread that plans one stack file for `stack-planner.ts`. */
import { parentPort, workerData } from "node:worker_threads";
import { abbreviate } from "../../../lib/abbreviate.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { stackConverters } from "./stack-converters.ts";
import type { PlannerReply } from "./stack-planner.ts";
import { parseStackRequest } from "./stack-request.ts";

/**
 * The maximum length of an error message, in characters. Messages may quote long values from the
 * file.
 */
const messageLengthMax = 32_768;

function reply(): PlannerReply {
  try {
    return { json: parseStackRequest(workerData as string, stackConverters) };
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return { code: error.code, message: abbreviate(error.message, messageLengthMax) };
  }
}

parentPort?.postMessage(reply());
