/** Keeps a core of an earlier release from ignoring parts of a create request. */
import { failure } from "../../lib/errors.ts";
import type { NativeCreate } from "../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";

/** The call `boot-time` was added in the same release as these fields. */
export async function requireCoreSupport(native: NativeCore, request: NativeCreate): Promise<void> {
  const feature =
    (request.envFile !== undefined && "set variables from secrets") ||
    (request.logForward !== undefined && "send logs to a receiver");
  if (feature === false) return;
  await native.call("boot-time", {}).catch((error: unknown) => {
    if (!isNativeError(error, "invalid")) throw error;
    throw failure(
      "failed-precondition",
      `the running shoal-core is from an earlier release and cannot ${feature}; install shoald and shoal-core from the same release`,
    );
  });
}
