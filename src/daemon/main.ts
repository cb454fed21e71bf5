/** The daemon's entry point. It parses arguments, handles signals and sets the exit code. */
import { containFault } from "../io/faults/fault-scope.ts";
import { withSourceLines } from "../io/faults/source-lines.ts";
import { createLog } from "../io/host/pino-log.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import { shoalVersion } from "../lib/version.ts";
import { checkDefaultLogPatterns } from "../patterns/log-patterns.ts";
import { takeReadyNotifier } from "./adapters/init-system/systemd-notify.ts";
import { cleanupConfig, parseConfig, usage } from "./config/config.ts";
import { startDaemon } from "./daemon.ts";
import { removeHttpProxy, shutDownHost } from "./host-shutdown-command.ts";
import { delayOptimization } from "./tune-runtime.ts";
import { withRemap } from "./userns-remap/with-remap.ts";

async function main(): Promise<void> {
  const shutdownConfig = cleanupConfig(process.argv.slice(2), "hostShutdown");
  if (shutdownConfig !== null) {
    await shutDownHost(shutdownConfig, createLog(shutdownConfig.logLevel));
    process.exit(0);
  }
  const removalConfig = cleanupConfig(process.argv.slice(2), "removesHttpProxy");
  if (removalConfig !== null) {
    await removeHttpProxy(removalConfig, createLog(removalConfig.logLevel));
    process.exit(0);
  }
  const config = parseConfig(process.argv.slice(2));
  if (config === "help") {
    process.stdout.write(usage);
    return;
  }
  if (config === "version") {
    process.stdout.write(`Shoal version ${shoalVersion}\n`);
    return;
  }
  delayOptimization();
  await checkDefaultLogPatterns(config.logDriver);
  const log = createLog(config.logLevel);
  for (const notice of config.notices) log.warn({}, notice);
  const exitOnError = (error: unknown): void => {
    log.error(
      { error: errorMessage(error), stack: error instanceof Error ? error.stack : undefined },
      "shoald is exiting after an unexpected error",
    );
    process.exit(70);
  };
  // An unexpected error in a builder or registry request fails only that request. Any other one
  // stops the daemon.
  const onFault = (error: unknown): void => {
    if (!containFault(error)) exitOnError(error);
  };
  process.on("uncaughtException", onFault);
  process.on("unhandledRejection", onFault);
  const notifyReady = takeReadyNotifier(process.env);
  const starting = startDaemon(await withRemap(config, log), log, (error) => {
    log.error({ error: error.message }, "shoald is exiting because it cannot write the Raft log");
    process.exit(74);
  });
  let stopping = false;
  const stop = (signal: string): void => {
    if (stopping) return;
    stopping = true;
    log.info({ signal }, "the daemon is stopping; running containers are not affected");
    const timer = setTimeout(() => process.exit(1), config.shutdownTimeoutMs);
    starting
      .then((daemon) => daemon.stop())
      .then(() => {
        clearTimeout(timer);
        process.exit(0);
      })
      .catch(exitOnError);
  };
  // The API answers before the start is complete, so a client may send a signal that early.
  process.on("SIGTERM", () => stop("SIGTERM"));
  process.on("SIGINT", () => stop("SIGINT"));
  await starting;
  await notifyReady().catch((error: unknown) => {
    log.error({ error: errorMessage(error) }, "systemd could not be notified that shoald is ready");
  });
}

/** Formats a startup error. Expected errors take one line, and bugs include a stack trace. */
function formatStartupError(error: unknown): string {
  if (error instanceof ShoalError) return error.message;
  const code = (error as NodeJS.ErrnoException).code;
  if (code === "ENOSPC" || code === "EDQUOT" || code === "EROFS") {
    return `starting: ${errorMessage(error)}; free some space under --data-root and --exec-root, and start again`;
  }
  return error instanceof Error && error.stack !== undefined
    ? withSourceLines(error.stack)
    : String(error);
}

main().catch((error: unknown) => {
  process.stderr.write(`shoald: ${formatStartupError(error)}\n`);
  process.exit(error instanceof ShoalError && error.code === "invalid" ? 125 : 1);
});
