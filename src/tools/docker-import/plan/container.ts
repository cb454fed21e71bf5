/** Converts a standalone Docker container to a request that creates it in Shoal. */
import type { ContainerDetails, EndpointJson, HostConfigJson } from "../types.ts";
import {
  convertBindSource,
  formatExclusions,
  type PlanInput,
  type Reporter,
  replaceLogDriver,
} from "./convert.ts";
import { checkContainerImage } from "./images.ts";
import type { ContainerPlan, ContainerRequest } from "./types.ts";
import { findContainerError } from "./validate.ts";
import { isSameTarget } from "./volumes.ts";
import {
  type ContainerWorkload,
  findContainer,
  findNetworks,
  isPredefinedNetwork,
  listReferences,
} from "./workloads.ts";

export function planContainer(
  workload: ContainerWorkload,
  input: PlanInput,
  report: Reporter,
): ContainerPlan {
  const { container, host, name } = workload;
  const hostConfig = structuredClone(container.HostConfig);
  const request: ContainerRequest = {
    ...container.Config,
    HostConfig: hostConfig,
    NetworkingConfig: { EndpointsConfig: convertEndpoints(workload, input, report) },
  };
  // Docker copies the host name from the host or container whose network the container shares.
  if (/^(host$|container:)/.test(hostConfig.NetworkMode ?? "")) delete request.Hostname;
  convertReferences(hostConfig, workload, input);
  convertMounts(hostConfig, container, input, report);
  keepAssignedPorts(hostConfig, container);
  const { Type = "", Config } = hostConfig.LogConfig ?? {};
  const replacement = replaceLogDriver(Type, Config ?? {}, input, report);
  if (replacement !== null) hostConfig.LogConfig = { Type: replacement };
  const error = findContainerError(request, host.docker?.info);
  if (error !== null) report.obstacle(error);
  checkContainerImage(workload, report);
  if (hostConfig.AutoRemove === true) {
    const option = formatExclusions([...input.choices.exclude, name]);
    report.obstacle(`Docker would delete it when it stops (--rm); recreate it, or use ${option}`);
  }
  if (container.State.Status === "paused") report.obstacle("it is paused; unpause it");
  if (host.shoal?.containers.some(({ Names }) => Names.includes(`/${name}`))) {
    report.obstacle("Shoal already has a container of this name; remove it there");
  }
  report.note("it is created again, so files outside its volumes and bind mounts stay in Docker");
  return {
    id: container.Id,
    name,
    node: host.name,
    imageId: container.Image,
    isRunning: container.State.Status === "running" || container.State.Status === "restarting",
    isHealthy: container.State.Health?.Status === "healthy",
    restartPolicy: container.HostConfig.RestartPolicy ?? { Name: "no" },
    request,
  };
}

/** Sorts containers so that each comes after those that it refers to or depends on. */
export function sortContainers(workloads: readonly ContainerWorkload[]): ContainerWorkload[] {
  const visited = new Set<ContainerWorkload>();
  const sorted: ContainerWorkload[] = [];
  const visit = (workload: ContainerWorkload): void => {
    if (visited.has(workload)) return;
    visited.add(workload);
    const { container, host } = workload;
    const references = listReferences(container).map((name) => findContainer(host, name));
    const dependencies = (container.Config.Labels?.["com.docker.compose.depends_on"] ?? "")
      .split(",")
      .map((entry) => entry.split(":")[0]);
    for (const other of workloads) {
      const service = other.container.Config.Labels?.["com.docker.compose.service"];
      const isDependency = service !== undefined && dependencies.includes(service);
      if (isDependency || references.includes(other.container)) visit(other);
    }
    sorted.push(workload);
  };
  for (const workload of workloads) visit(workload);
  return sorted;
}

function convertEndpoints(workload: ContainerWorkload, { inventory }: PlanInput, report: Reporter) {
  const { container } = workload;
  const networks = findNetworks(workload, inventory);
  const endpoints: Record<string, EndpointJson> = {};
  for (const [key, endpoint] of Object.entries(container.NetworkSettings.Networks ?? {})) {
    const name = networks.find(({ Id }) => Id === key)?.Name ?? key;
    const driver = networks.find(({ Name }) => Name === name)?.Driver;
    const mac = driver === "macvlan" ? endpoint.MacAddress : findChosenMac(endpoint);
    const keepsMac = Boolean(mac) && (driver !== "overlay" || mac === container.Config.MacAddress);
    if (mac && !keepsMac) report.note(`its MAC address on network ${name} changes`);
    const aliases = (endpoint.Aliases ?? []).filter((alias) => alias !== container.Id.slice(0, 12));
    endpoints[name] = {
      ...(!isPredefinedNetwork(name) && {
        IPAMConfig: endpoint.IPAMConfig ?? null,
        Links: endpoint.Links ?? null,
        Aliases: aliases,
      }),
      DriverOpts: endpoint.DriverOpts ?? null,
      ...(keepsMac && mac && { MacAddress: mac }),
      ...(endpoint.GwPriority && { GwPriority: endpoint.GwPriority }),
    };
  }
  return endpoints;
}

/**
 * Returns the endpoint's MAC address unless Docker has derived it from the IP address. The random
 * addresses of Docker 28 cannot be told from chosen ones, so they are kept too.
 */
function findChosenMac({ MacAddress, IPAddress = "" }: EndpointJson): string | undefined {
  const octets = IPAddress.split(".").map((octet) => Number(octet).toString(16).padStart(2, "0"));
  return MacAddress === `02:42:${octets.join(":")}` ? undefined : MacAddress;
}

/** Replaces Docker's IDs of containers and networks with their names. */
function convertReferences(config: HostConfigJson, workload: ContainerWorkload, input: PlanInput) {
  const toName = (reference: string) =>
    findContainer(workload.host, reference)?.Name.slice(1) ?? reference;
  for (const field of ["NetworkMode", "PidMode", "IpcMode"] as const) {
    const reference = /^container:(.+)/.exec(config[field] ?? "")?.[1];
    if (reference !== undefined) config[field] = `container:${toName(reference)}`;
  }
  const networks = findNetworks(workload, input.inventory);
  const mode = config.NetworkMode ?? "";
  const network = networks.find(({ Id }) => mode.length >= 12 && Id.startsWith(mode));
  if (network !== undefined) config.NetworkMode = network.Name;
  config.VolumesFrom = (config.VolumesFrom ?? []).map((entry) => entry.replace(/^[^:]+/, toName));
  // Docker returns a link as /TARGET:/CONTAINER/ALIAS.
  config.Links = (config.Links ?? []).map((link) => link.replace(/^\/([^:]+):.*\//, "$1:"));
}

/** Mounts each anonymous volume by its name, so that the new container gets its data. */
function convertMounts(
  config: HostConfigJson,
  { Mounts: points }: ContainerDetails,
  input: PlanInput,
  report: Reporter,
): void {
  const binds = (config.Binds ?? [])
    .filter((bind) => bind.includes(":"))
    .map((bind) => bind.replace(/^\/[^:]*/, (source) => convertBindSource(source, input, report)));
  const mounts = config.Mounts ?? [];
  for (const mount of mounts) {
    if (mount.Type === "bind") mount.Source = convertBindSource(mount.Source ?? "", input, report);
  }
  for (const { Type, Name, Destination, RW } of points ?? []) {
    if (Type !== "volume" || Name === undefined) continue;
    const mount = mounts.find(({ Target }) => isSameTarget(Target, Destination));
    if (mount !== undefined) mount.Source = Name;
    else if (!binds.some((bind) => isSameTarget(bind.split(":")[1], Destination))) {
      binds.push(`${Name}:${Destination}${RW ? "" : ":ro"}`);
    }
  }
  config.Binds = binds;
}

/** Keeps the host ports that Docker chose, because clients rely on them. */
function keepAssignedPorts(config: HostConfigJson, { NetworkSettings }: ContainerDetails): void {
  const bindings = config.PortBindings ?? {};
  for (const [port, assigned] of Object.entries(NetworkSettings.Ports ?? {})) {
    const requested = bindings[port] ?? (config.PublishAllPorts === true ? [{}] : []);
    const hostPort = assigned?.[0]?.HostPort;
    if (requested.length !== 1 || hostPort === undefined) continue;
    bindings[port] = [{ ...requested[0], HostPort: hostPort }];
  }
  config.PortBindings = bindings;
}
