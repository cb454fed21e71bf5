/** Readiness notification for a systemd unit with Type=notify. */

import { execute } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";

const notifyTimeoutMs = 30_000;

/**
 * Returns a function that reports readiness, or does nothing if systemd expects no notification. NOTIFY_SOCKET is removed
 * from `environment`, so that the native core and other child processes do not inherit it.
 */
export function takeReadyNotifier(environment: NodeJS.ProcessEnv): () => Promise<void> {
  const socket = environment["NOTIFY_SOCKET"];
  delete environment["NOTIFY_SOCKET"];
  return async () => {
    if (!socket) return;
    // Node.js cannot send to a Unix datagram socket. The standard directories are searched even if the unit overrides PATH.
    const env = {
      NOTIFY_SOCKET: socket,
      PATH: `${environment["PATH"] ?? ""}:/usr/bin:/bin`.replace(/^:/, ""),
    };
    const { problem } = await execute("systemd-notify", ["--ready"], {
      env,
      timeoutMs: notifyTimeoutMs,
    });
    if (problem !== null) throw failure("internal", `running systemd-notify: ${problem}`);
  };
}
