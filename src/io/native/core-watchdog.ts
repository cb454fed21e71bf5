/**
 * Detects a core that is running but does not respond, and kills it so that it is restarted. Such a
 * core configures no networks, which cuts the node's containers off from new tasks on other nodes.
 */
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { encodeFrame } from "./client.ts";

const probeIntervalMsDefault = 5_000;
/** Probes are counted instead of time, so that a pause of the whole host does not count. */
const unansweredProbesMax = 6;
/** Before `hello`, the core refuses this at once, without waiting for a lock or a worker thread. */
const probe = encodeFrame({ id: 1, call: "list" });

export interface WatchdogOptions {
  readonly socketPath: string;
  /** The file with the process ID of the core. */
  readonly pidPath: string;
  readonly probeIntervalMs?: number;
  readonly log: Log;
}

/** Sends probes on an otherwise idle connection to the core, until that connection closes. */
export function startWatchdog(socket: Socket, options: WatchdogOptions): void {
  let unanswered = 0;
  const timer = setInterval(() => {
    if (unanswered < unansweredProbesMax) socket.write(probe);
    else if (unanswered === unansweredProbesMax) killCore(options);
    unanswered++;
  }, options.probeIntervalMs ?? probeIntervalMsDefault).unref();
  socket.on("data", () => {
    unanswered = 0;
  });
  socket.once("close", () => clearInterval(timer));
}

function killCore({ socketPath, pidPath, log }: WatchdogOptions): void {
  try {
    const pid = Number(readFileSync(pidPath, "utf8"));
    const args = readFileSync(`/proc/${pid}/cmdline`, "utf8");
    if (!args.includes("\0serve\0") || !args.includes(`\0--socket\0${socketPath}\0`)) {
      throw new Error(`process ${pid} is another program`);
    }
    process.kill(pid, "SIGKILL");
    log.error({ pid }, "the native core does not respond; restarting it");
  } catch (error) {
    log.error(
      { error: errorMessage(error) },
      'the native core does not respond; kill the process "shoal-core serve" with SIGKILL, which does not affect running containers',
    );
  }
}
