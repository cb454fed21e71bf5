/**
 * The interface for structured logging, implemented in io/host/pino-log.ts. As in pino, the fields
 * come before the message.
 */
export interface Log {
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  info(fields: Readonly<Record<string, unknown>>, message: string): void;
  warn(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
  /** Returns a logger that adds `fields` to every line. */
  child(fields: Readonly<Record<string, unknown>>): Log;
}

/** A logger that discards everything, for unit tests and the simulator. */
export const silentLog: Log = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  child: () => silentLog,
};
