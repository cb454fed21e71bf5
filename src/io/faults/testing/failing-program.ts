/** Logs an error with a cause. The build escapes its text and loads `node:path` late, which moves the code. */
import { basename } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { createLog } from "../../host/pino-log.ts";

function createCause(): Error {
  const message = `${basename(process.execPath)} ……………………………………`;
  return new Error(message);
}

const log = createLog("info");
log.error({ error: failure("internal", "it failed", createCause()) }, "a request failed");
