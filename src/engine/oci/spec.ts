/** Builds the OCI configuration from an image and a container spec, the way Docker does. */
import { posix } from "node:path";
import { failure } from "../../lib/errors.ts";
import { resolveHiddenPaths } from "../../model/hidden-paths.ts";
import type { ImageConfig } from "../../model/image.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { OciHook, OciSpec } from "../../wire/oci.ts";
import { containerCapabilities } from "./capabilities.ts";
import type { CdiHook } from "./cdi.ts";
import { buildContainerDevices } from "./devices.ts";
import type { OciInput } from "./input.ts";
import { selectRootPropagation } from "./mount-propagation.ts";
import { buildMounts, initTarget } from "./mounts.ts";
import { buildIdMappings, buildNamespaces, buildSysctls, usesHostNamespace } from "./namespaces.ts";
import { mergedEnvironment, ociProcess } from "./process.ts";
import { buildInitialResources } from "./resources.ts";

const initCommand = [initTarget, "init", "--"];

/**
 * Merges the entrypoint and command of the spec and the image as Docker does. Throws "invalid" if
 * the result is empty.
 */
export function resolveCommand(
  image: ImageConfig,
  spec: Pick<ContainerSpec, "command" | "ignoresEntrypoint" | "args">,
): { readonly entrypoint: readonly string[]; readonly args: readonly string[] } {
  // Overriding the entrypoint also discards the image's command.
  const entrypoint =
    spec.command.length > 0 || spec.ignoresEntrypoint === true ? spec.command : image.entrypoint;
  const args = spec.args.length > 0 ? spec.args : spec.command.length > 0 ? [] : image.command;
  if (entrypoint.length + args.length === 0) {
    throw failure("invalid", "no command specified");
  }
  return { entrypoint, args };
}

/**
 * Returns the environment: PATH and HOSTNAME, then the image's variables, then the spec's. A bare
 * `NAME` unsets the variable.
 */
export function buildEnvironment(
  image: ImageConfig,
  spec: Pick<ContainerSpec, "env" | "tty">,
  hostname: string,
  home: string,
): readonly string[] {
  return mergedEnvironment([image.env, spec.env], { hostname, home, terminal: spec.tty });
}

/**
 * Returns the OCI configuration for the core. Throws ShoalError("invalid") with Docker's wording.
 */
export function ociSpec(input: OciInput): OciSpec {
  const { image, spec, user, host: hostConfig } = input;
  const resolvedDevices = input.resolvedDevices ?? null;
  const { entrypoint, args } = resolveCommand(image, spec);
  // A shared PID namespace needs no init, because it already has a process that reaps orphans.
  const hasInit =
    (spec.init ?? spec.defaultInit) === true &&
    !usesHostNamespace(input, "pid") &&
    input.joins?.pid === undefined;
  const propagation = selectRootPropagation(spec.mounts);
  const cdiEdits = resolvedDevices?.cdiEdits ?? null;
  const hiddenPaths = resolveHiddenPaths(hostConfig, input.thermalThrottlePaths);
  const devices =
    hostConfig === undefined || resolvedDevices === null
      ? null
      : buildContainerDevices(hostConfig, resolvedDevices);
  return {
    ociVersion: "1.2.0",
    process: ociProcess({
      spec,
      user:
        cdiEdits === null
          ? user
          : { ...user, additionalGids: [...user.additionalGids, ...cdiEdits.groups] },
      args: [...(hasInit ? initCommand : []), ...entrypoint, ...args],
      env: [...buildEnvironment(image, spec, input.hostname, user.home), ...(cdiEdits?.env ?? [])],
      // BuildKit stores a WORKDIR such as `/a/../b` as it is written.
      cwd: spec.dir || (image.workingDir && posix.resolve("/", image.workingDir)),
      terminal: spec.tty,
      capabilities: containerCapabilities(spec, hostConfig),
      openFilesMax: input.openFilesMax,
      appArmorProfile: input.appArmorProfile,
      selinuxLabel: input.selinuxLabels?.process,
    }),
    root: { path: "rootfs", readonly: spec.readOnly },
    // A container in the host's UTS namespace must not change the hostname.
    hostname: usesHostNamespace(input, "uts") ? "" : input.hostname,
    ...(hostConfig?.domainname && !usesHostNamespace(input, "uts")
      ? { domainname: hostConfig.domainname }
      : {}),
    mounts: buildMounts(input, hasInit),
    annotations: hostConfig?.annotations ?? {},
    ...(cdiEdits === null || cdiEdits.hooks.length === 0
      ? {}
      : { hooks: groupHooks(cdiEdits.hooks) }),
    linux: {
      namespaces: buildNamespaces(input),
      ...buildIdMappings(input),
      resources: {
        ...buildInitialResources(input.limits, hostConfig?.resources ?? null, resolvedDevices),
        ...(devices === null || devices.rules.length === 0 ? {} : { devices: devices.rules }),
      },
      cgroupsPath: buildCgroupsPath(input),
      maskedPaths: hiddenPaths.masked,
      readonlyPaths: hiddenPaths.readonly,
      sysctl: buildSysctls(input, spec.sysctls),
      ...(devices === null || devices.nodes.length === 0 ? {} : { devices: devices.nodes }),
      ...(propagation === null ? {} : { rootfsPropagation: propagation }),
      ...(input.selinuxLabels && { mountLabel: input.selinuxLabels.mount }),
    },
  };
}

function groupHooks(hooks: readonly CdiHook[]): Readonly<Record<string, readonly OciHook[]>> {
  const names = [...new Set(hooks.map(({ hookName }) => hookName))];
  const hooksNamed = (name: string) => hooks.filter(({ hookName }) => hookName === name);
  return Object.fromEntries(
    names.map((name) => [
      name,
      hooksNamed(name).map(({ path, args, env }) => ({ path, args, env })),
    ]),
  );
}

function buildCgroupsPath({ host: hostConfig, cgroupParent, containerId }: OciInput): string {
  const parent = (hostConfig?.cgroupParent || cgroupParent)
    .split("/")
    .filter((part) => part !== "");
  return `/${[...parent, containerId].join("/")}`;
}
