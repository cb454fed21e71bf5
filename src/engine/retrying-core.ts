/** A native core whose death users do not notice: another one is there within moments, and has the same containers. */
import { after, type Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { NativeCall } from "../wire/native.ts";
import type { NativeCore } from "./native-core.ts";

/** How long a call waits for a core that is away, in milliseconds. */
const coreWaitMs = 5_000;
/** How often something is done again because the core died under it. */
const deathsMax = 5;
/** Calls that come to the same when they are done twice. */
const repeatable: ReadonlySet<NativeCall> = new Set<NativeCall>([
  ...(["delete", "execs", "kill", "list", "pids", "resize", "state", "stats", "update"] as const),
]);

/** The core whose calls wait while it is away, and are done again when it died before it answered, where that does no harm. */
export function patientCore(native: NativeCore, clock: Clock): NativeCore {
  return {
    get connected() {
      return native.connected;
    },
    get connections() {
      return native.connections;
    },
    onEvent: (listener) => native.onEvent(listener),
    onConnected: (listener) => native.onConnected(listener),
    async call(call, fields) {
      if (repeatable.has(call)) {
        return await despiteDeaths(native, clock, () => native.call(call, fields));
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

/** Does a step, and does it again when the core has died meanwhile: it has to be one that may be done twice. */
export async function despiteDeaths<T>(
  native: NativeCore,
  clock: Clock,
  step: () => Promise<T>,
): Promise<T> {
  for (let deaths = 0; ; deaths++) {
    await untilConnected(native, clock);
    const { connections } = native;
    try {
      return await step();
    } catch (error) {
      const hasDied = !native.connected || native.connections !== connections;
      if (!hasDied || deaths === deathsMax) throw error;
    }
  }
}

/** Rejects when the core does not answer for `coreWaitMs`. */
async function untilConnected(native: NativeCore, clock: Clock): Promise<void> {
  if (native.connected) return;
  await new Promise<void>((resolve, reject) => {
    const forget = native.onConnected(() => {
      end();
      resolve();
    });
    const cancel = clock.wakeAt(after(clock.now(), coreWaitMs), () => {
      end();
      reject(
        failure(
          "unavailable",
          `the native core has not answered for ${coreWaitMs} ms; it is started again by itself, and the daemon's log says what keeps it`,
        ),
      );
    });
    const end = () => {
      forget();
      cancel();
    };
  });
}
