/** From an image and a container's spec to the OCI configuration that docker would make of them. */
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
import { initTarget, mountsOf } from "./mounts.ts";
import { isHosts, namespacesOf, sysctlsOf } from "./namespaces.ts";
import { mergedEnvironment, ociProcess } from "./process.ts";
import { startResourcesOf } from "./resources.ts";

const initCommand = [initTarget, "init", "--"];

/** The command line: entrypoint and command of spec and image, as docker merges them. Throws invalid when it is empty. */
export function argumentsOf(
  image: ImageConfig,
  spec: Pick<ContainerSpec, "command" | "ignoresEntrypoint" | "args">,
): { readonly entrypoint: readonly string[]; readonly args: readonly string[] } {
  // A given entrypoint makes the image's command void.
  const entrypoint =
    spec.command.length > 0 || spec.ignoresEntrypoint === true ? spec.command : image.entrypoint;
  const args = spec.args.length > 0 ? spec.args : spec.command.length > 0 ? [] : image.command;
  if (entrypoint.length + args.length === 0) {
    throw failure("invalid", "no command specified");
  }
  return { entrypoint, args };
}

/** The environment: PATH and HOSTNAME, then the image's, then the spec's; `NAME` alone takes a variable away. */
export function environmentOf(
  image: ImageConfig,
  spec: Pick<ContainerSpec, "env" | "tty">,
  hostname: string,
  home: string,
): readonly string[] {
  return mergedEnvironment([image.env, spec.env], { hostname, home, terminal: spec.tty });
}

/** The configuration for the core. Throws ShoalError("invalid") in docker's words. */
export function ociSpec(input: OciInput): OciSpec {
  const { image, spec, user, host } = input;
  const parts = input.hostParts ?? null;
  const { entrypoint, args } = argumentsOf(image, spec);
  // Where others' processes are, somebody takes care of orphans already.
  const hasInit =
    (spec.init ?? spec.defaultInit) === true &&
    !isHosts(input, "pid") &&
    input.joins?.pid === undefined;
  const propagation = selectRootPropagation(spec.mounts);
  const requested = parts?.requested ?? null;
  const hidden = resolveHiddenPaths(host, input.thermalThrottlePaths);
  const devices = host === undefined || parts === null ? null : buildContainerDevices(host, parts);
  return {
    ociVersion: "1.2.0",
    process: ociProcess({
      spec,
      user:
        requested === null
          ? user
          : { ...user, additionalGids: [...user.additionalGids, ...requested.groups] },
      args: [...(hasInit ? initCommand : []), ...entrypoint, ...args],
      env: [...environmentOf(image, spec, input.hostname, user.home), ...(requested?.env ?? [])],
      cwd: spec.dir || image.workingDir,
      terminal: spec.tty,
      capabilities: containerCapabilities(spec, host),
      openFilesMax: input.openFilesMax,
      appArmorProfile: input.appArmorProfile,
    }),
    root: { path: "rootfs", readonly: spec.readOnly },
    // The host's name is not the container's to set.
    hostname: isHosts(input, "uts") ? "" : input.hostname,
    ...(host?.domainname && !isHosts(input, "uts") ? { domainname: host.domainname } : {}),
    mounts: mountsOf(input, hasInit),
    annotations: host?.annotations ?? {},
    ...(requested === null || requested.hooks.length === 0
      ? {}
      : { hooks: hooksOf(requested.hooks) }),
    linux: {
      namespaces: namespacesOf(input),
      resources: {
        ...startResourcesOf(input.limits, host?.resources ?? null, parts),
        ...(devices === null || devices.rules.length === 0 ? {} : { devices: devices.rules }),
      },
      cgroupsPath: cgroupsPathOf(input),
      maskedPaths: hidden.masked,
      readonlyPaths: hidden.readonly,
      sysctl: sysctlsOf(input, spec.sysctls),
      ...(devices === null || devices.nodes.length === 0 ? {} : { devices: devices.nodes }),
      ...(propagation === null ? {} : { rootfsPropagation: propagation }),
    },
  };
}

function hooksOf(hooks: readonly CdiHook[]): Readonly<Record<string, readonly OciHook[]>> {
  const names = [...new Set(hooks.map(({ hookName }) => hookName))];
  const of = (name: string) => hooks.filter(({ hookName }) => hookName === name);
  return Object.fromEntries(
    names.map((name) => [name, of(name).map(({ path, args, env }) => ({ path, args, env }))]),
  );
}

function cgroupsPathOf({ host, cgroupParent, containerId }: OciInput): string {
  const parent = (host?.cgroupParent || cgroupParent).split("/").filter((part) => part !== "");
  return `/${[...parent, containerId].join("/")}`;
}
