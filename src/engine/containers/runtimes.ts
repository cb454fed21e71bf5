/** Selects the OCI runtime of a container. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { isBuiltInRuntime, nvidiaRuntime, type OciRuntime } from "../../model/runtimes.ts";
import type { NativeCreate } from "../../wire/native.ts";
import type { ContainerDefaults } from "./defaults.ts";

/**
 * Returns the name to store with a new container, so that a later change of the default does not
 * affect it. An empty name selects the default. Throws dockerd's error for an unknown name.
 */
export function selectRuntime(requested: string, defaults?: ContainerDefaults): string {
  const name = requested || (defaults?.defaultRuntime ?? "");
  findExternalRuntime(name, defaults);
  return name;
}

/** Returns the fields of the core's create request that select the container's runtime. */
export function toNativeRuntime(
  { runtime: name = "", host: hostConfig }: Pick<Container, "runtime" | "host">,
  defaults?: ContainerDefaults,
): Pick<NativeCreate, "runtime"> {
  const runtime = name === nvidiaRuntime ? null : findExternalRuntime(name, defaults);
  // The node enforces network policy, answers DNS queries and probes ports in a task's network
  // namespace, which the network stack of a sandbox bypasses.
  return runtime === null ? {} : { runtime: { ...runtime, allowsSandbox: !!hostConfig } };
}

/** Throws for a running container whose processes and files the host cannot see. */
export function refuseSandbox({ sandboxed, name, runtime }: Container, action: string): void {
  if (sandboxed !== true) return;
  throw failure(
    "failed-precondition",
    `cannot ${action} of container ${name} while it runs in the sandbox of the runtime ${runtime}; use docker exec instead`,
  );
}

/** Returns null for the built-in runtime. */
function findExternalRuntime(name: string, defaults?: ContainerDefaults): OciRuntime | null {
  if (name === "" || isBuiltInRuntime(name)) return null;
  if (name === nvidiaRuntime && defaults?.nvidiaRuntime !== undefined) return null;
  const runtime = defaults?.runtimes?.find((candidate) => candidate.name === name);
  if (runtime !== undefined) return runtime;
  throw failure("invalid", `unknown or invalid runtime name: ${name}`);
}
