/**
 * Hides crashes of the native core from callers. A crashed core is restarted within moments and has
 * the same containers.
 */
import { after, type Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { NativeCall } from "../wire/native.ts";
import type { NativeCore } from "../wire/native-core.ts";

/** How long a call waits for a disconnected core. */
const coreWaitMs = 5_000;
/** The maximum number of retries after the core crashes during an operation. */
const crashRetriesMax = 5;
/** The calls that are safe to repeat. */
const idempotentCalls: ReadonlySet<NativeCall> = new Set<NativeCall>([
  ...(["delete", "execs", "kill", "list", "pids", "resize", "state", "stats", "update"] as const),
]);

/**
 * Wraps the core so that calls wait while it is disconnected, and idempotent calls are retried if
 * it crashes before responding.
 */
export function retryingCore(native: NativeCore, clock: Clock): NativeCore {
  return {
    get connected() {
      return native.connected;
    },
    get connectionCount() {
      return native.connectionCount;
    },
    onEvent: (listener) => native.onEvent(listener),
    onConnected: (listener) => native.onConnected(listener),
    async call(call, fields) {
      if (idempotentCalls.has(call)) {
        return await retryOnCoreCrash(native, clock, () => native.call(call, fields));
      }
      await untilConnected(native, clock);
      return await native.call(call, fields);
    },
    async stream(call, fields) {
      await untilConnected(native, clock);
      return await native.stream(call, fields);
    },
  };
}

/** Runs `step`, and retries it if the core crashed in the meantime. The step must be idempotent. */
export async function retryOnCoreCrash<T>(
  native: NativeCore,
  clock: Clock,
  step: () => Promise<T>,
): Promise<T> {
  for (let crashes = 0; ; crashes++) {
    await untilConnected(native, clock);
    const { connectionCount } = native;
    try {
      return await step();
    } catch (error) {
      const hasCrashed = !native.connected || native.connectionCount !== connectionCount;
      if (!hasCrashed || crashes === crashRetriesMax) throw error;
    }
  }
}

/** Waits until the core is connected. Rejects after `coreWaitMs`. */
async function untilConnected(native: NativeCore, clock: Clock): Promise<void> {
  if (native.connected) return;
  await new Promise<void>((resolve, reject) => {
    const unsubscribe = native.onConnected(() => {
      cleanUp();
      resolve();
    });
    const cancel = clock.wakeAt(after(clock.now(), coreWaitMs), () => {
      cleanUp();
      reject(
        failure(
          "unavailable",
          `the native core has not responded for ${coreWaitMs} ms; it is being restarted automatically, see the daemon's log for the cause`,
        ),
      );
    });
    const cleanUp = () => {
      unsubscribe();
      cancel();
    };
  });
}
