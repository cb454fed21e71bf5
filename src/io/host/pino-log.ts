/**
 * The daemon's logger, which writes JSON lines to stderr with pino. Writes are synchronous, so a
 * crash loses no lines.
 */
import { destination, type Logger, pino, stdSerializers, stdTimeFunctions } from "pino";
import type { Log } from "../../lib/log.ts";
import { withSourceLines } from "../faults/source-lines.ts";

/** Creates a Log that writes messages at `level` or above to the file descriptor `fd`. */
export function createLog(level: "debug" | "info" | "warn" | "error", fd = 2): Log {
  // Without a serializer, an Error is logged as `{}`.
  const serializers = { error: stdSerializers.err };
  const format = {
    timestamp: stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) },
    // A stack trace can be in any field, such as the cause of an error.
    hooks: { streamWrite: (line: string) => withSourceLines(line) },
  };
  return wrap(pino({ level, base: null, serializers, ...format }, destination({ fd, sync: true })));
}

function wrap(logger: Logger): Log {
  return {
    debug: (fields, message) => logger.debug(fields, message),
    info: (fields, message) => logger.info(fields, message),
    warn: (fields, message) => logger.warn(fields, message),
    error: (fields, message) => logger.error(fields, message),
    child: (fields) => wrap(logger.child(fields)),
  };
}
