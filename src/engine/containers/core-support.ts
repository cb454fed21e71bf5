/** Keeps a core of an earlier release from ignoring parts of a create request. */
import { failure } from "../../lib/errors.ts";
import type { NativeCreate } from "../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";

/** Each call was added in the same release as the fields that it stands for. */
export async function requireCoreSupport(native: NativeCore, request: NativeCreate): Promise<void> {
  if (request.envFile !== undefined) await probe(native, "boot-time", "set variables from secrets");
  if (request.logForward !== undefined) await probe(native, "boot-time", "send logs to a receiver");
  if (request.runtime !== undefined) await probe(native, "features", "use another OCI runtime");
  if (request.spec.hooks !== undefined) await probe(native, "features", "run a device's hooks");
  if (request.spec.linux.uidMappings !== undefined || request.rootfs.mountLabel !== undefined) {
    const feature = "apply a user namespace or an SELinux label";
    if (!("userNamespaces" in (await probe(native, "features", feature)))) throw olderCore(feature);
  }
}

async function probe(
  native: NativeCore,
  call: "boot-time" | "features",
  feature: string,
): Promise<object> {
  return await native.call(call, {}).catch((error: unknown) => {
    throw isNativeError(error, "invalid") ? olderCore(feature) : error;
  });
}

function olderCore(feature: string): Error {
  return failure(
    "failed-precondition",
    `the running shoal-core is from an earlier release and cannot ${feature}; install shoald and shoal-core from the same release`,
  );
}
