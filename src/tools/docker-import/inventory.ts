/** Reads the state of Docker and Shoal on all nodes. It changes nothing. */

import { errorMessage, failure } from "../../lib/errors.ts";
import { getHost } from "../../lib/host-port.ts";
import type { NodeJson, ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { type Engine, isActive } from "./engine.ts";
import type { NodeRecord } from "./journal.ts";
import type { DirectoryState } from "./node/volume-files.ts";
import type { Session } from "./session.ts";
import {
  type ContainerDetails,
  type ContainerSummary,
  type EngineInfo,
  helperLabel,
  type ImageJson,
  type NetworkDetails,
  type SecretJson,
  taskIdLabel,
  type VolumeJson,
} from "./types.ts";

export interface EngineState {
  readonly info: EngineInfo;
  readonly containers: readonly ContainerSummary[];
  readonly volumes: readonly VolumeJson[];
  readonly networks: readonly NetworkDetails[];
}

export interface DockerState extends EngineState {
  /** The containers that are not tasks. */
  readonly standalone: readonly ContainerDetails[];
  /** The images of these containers and of the running tasks, by ID. dockerd may have lost one. */
  readonly images: ReadonlyMap<string, ImageJson>;
  /** The state of each local volume's directory, by the volume's name. */
  readonly directories: ReadonlyMap<string, DirectoryState>;
}

export interface HostInventory {
  readonly name: string;
  /** The node in Docker's swarm, or null on a host without a swarm. */
  readonly node: NodeJson | null;
  /** Each of the two is null if `errors` says why the engine could not be read. */
  readonly docker: DockerState | null;
  readonly shoal: EngineState | null;
  readonly errors: readonly string[];
}

export interface SwarmState {
  readonly nodes: readonly NodeJson[];
  readonly services: readonly ServiceJson[];
  readonly tasks: readonly TaskJson[];
  readonly networks: readonly NetworkDetails[];
  readonly configs: readonly SecretJson[];
  readonly secrets: readonly SecretJson[];
}

export interface Inventory {
  /** The Docker daemon of the node on which the command runs. */
  readonly local: EngineInfo;
  readonly hosts: readonly HostInventory[];
  readonly docker: SwarmState;
  readonly shoal: SwarmState;
  /** The names of the swarm's records of the networks `host` and `bridge`, by ID. */
  readonly predefinedNetworks: ReadonlyMap<string, string>;
}

const noSwarm: SwarmState = {
  nodes: [],
  services: [],
  tasks: [],
  networks: [],
  configs: [],
  secrets: [],
};

/** Reads the inventory, and updates the session's list of nodes in memory. */
export async function takeInventory(session: Session): Promise<Inventory> {
  const local = await readInfo(session.docker(), "docker");
  const { LocalNodeState = "inactive", ControlAvailable, Cluster } = local.Swarm ?? {};
  if (LocalNodeState !== "inactive" && ControlAvailable !== true) {
    const reason = `this node is not a working manager of Docker's swarm (it is ${LocalNodeState})`;
    throw failure("failed-precondition", `${reason}; run the command on a manager`);
  }
  const { journal, settings } = session;
  if ((journal.clusterId ?? Cluster?.ID ?? "") !== (Cluster?.ID ?? "")) {
    const reason = `${settings.stateDirectory} belongs to the import of another swarm`;
    throw failure("failed-precondition", `${reason}; choose another --state-dir`);
  }
  journal.clusterId = Cluster?.ID ?? "";
  const docker = ControlAvailable === true ? await readSwarm(session.docker()) : noSwarm;
  const nodes = docker.nodes.length === 0 ? [null] : docker.nodes;
  const records = nodes.map((node) => toNodeRecord(node, local));
  journal.nodes = records.map((record) => ({
    ...journal.nodes.find(({ name }) => name === record.name),
    ...record,
  }));
  for (const name of Object.keys(settings.access.destinations)) {
    if (journal.stage !== "new" || records.some((record) => record.name === name)) continue;
    throw failure("invalid", `invalid --node ${name}: Docker's swarm has no node of this name`);
  }
  const hosts = await Promise.all(
    records.map(({ name }, index) => readHost(session, name, nodes[index] ?? null)),
  );
  const localHost = hosts[records.findIndex(({ isLocal }) => isLocal)];
  const isManager = localHost?.shoal?.info.Swarm?.ControlAvailable === true;
  const shoal = isManager ? await readSwarm(session.shoal()) : noSwarm;
  const predefinedNetworks = await readUnlistedNetworks(session.docker(), docker);
  return { local, hosts, docker, shoal, predefinedNetworks };
}

async function readUnlistedNetworks(engine: Engine, { services, networks }: SwarmState) {
  const attachments = services.flatMap(
    ({ Spec }) => Spec.TaskTemplate.Networks ?? Spec.Networks ?? [],
  );
  const names = new Map<string, string>();
  for (const id of new Set(attachments.map(({ Target = "" }) => Target))) {
    if (networks.some(({ Id }) => Id === id)) continue;
    names.set(id, (await engine.get<NetworkDetails>(`/networks/${id}`)).Name);
  }
  return names;
}

function toNodeRecord(node: NodeJson | null, local: EngineInfo): NodeRecord {
  if (node === null) return { name: local.Name, address: "", isLocal: true, dockerId: "" };
  // Docker reports 0.0.0.0 as the status address of some managers.
  const managerAddress = node.ManagerStatus?.Addr && getHost(node.ManagerStatus.Addr);
  return {
    name: node.Description?.Hostname ?? node.ID,
    address: managerAddress ?? node.Status.Addr ?? "",
    isLocal: node.ID === local.Swarm?.NodeID,
    dockerId: node.ID,
  };
}

/** Verifies the kind of the daemon, because Shoal takes over Docker's socket path if it is free. */
async function readInfo(engine: Engine, expected: "docker" | "shoal"): Promise<EngineInfo> {
  if ((await isShoal(engine)) === (expected === "shoal")) return await engine.get("/info");
  const reason = `the socket of ${engine.title} belongs to the other engine`;
  throw failure("failed-precondition", `${reason}; start the daemon, or set --${expected}-socket`);
}

export async function isShoal(engine: Engine): Promise<boolean> {
  const { Components } = await engine.get<{ Components?: { Name: string }[] }>("/version");
  return Components?.some(({ Name }) => Name === "shoal-core") === true;
}

async function readSwarm(engine: Engine): Promise<SwarmState> {
  const [nodes, services, tasks, networks, configs, secrets] = await Promise.all([
    engine.get<NodeJson[]>("/nodes"),
    engine.get<ServiceJson[]>("/services"),
    engine.get<TaskJson[]>("/tasks"),
    engine.get<NetworkDetails[]>("/networks"),
    engine.get<SecretJson[]>("/configs"),
    engine.get<SecretJson[]>("/secrets"),
  ]);
  return {
    nodes,
    services: services.filter(({ Spec }) => Spec.Labels?.[helperLabel] === undefined),
    tasks,
    networks: networks.filter(
      ({ Scope, Name }) => Scope === "swarm" && !/^(host|bridge)$/.test(Name),
    ),
    configs,
    secrets,
  };
}

async function readHost(
  session: Session,
  name: string,
  node: NodeJson | null,
): Promise<HostInventory> {
  const errors: string[] = [];
  const record = (advice: string) => (error: unknown) => {
    errors.push(`${errorMessage(error)}${advice}`);
    return null;
  };
  const docker = await readDocker(session, name).catch(record(""));
  if (docker === null) return { name, node, docker, shoal: null, errors };
  const advice = "; install Shoal on the node and start its daemon";
  let shoal: EngineState | null = null;
  // The request of a killed command may still be in progress.
  await session.waitUntil(async () => {
    shoal = await readEngine(session.shoal(name), "shoal").catch(record(advice));
    const isPending = shoal?.info.Swarm?.LocalNodeState === "pending";
    return isPending ? `shoald on ${name} is still creating or joining a swarm` : null;
  });
  return { name, node, docker, shoal, errors };
}

async function readEngine(engine: Engine, kind: "docker" | "shoal"): Promise<EngineState> {
  const info = await readInfo(engine, kind);
  const [containers, volumes, networks] = await Promise.all([
    engine.listContainers(),
    engine.get<{ Volumes: VolumeJson[] | null }>("/volumes"),
    engine.get<NetworkDetails[]>("/networks"),
  ]);
  return { info, containers, volumes: volumes.Volumes ?? [], networks };
}

async function readDocker(session: Session, name: string): Promise<DockerState> {
  const engine = session.docker(name);
  const state = await readEngine(engine, "docker");
  if ((state.info.Swarm?.NodeID ?? "") !== session.getNode(name).dockerId) {
    const reason = `the connection to node ${name} reached the host ${state.info.Name}`;
    throw failure("failed-precondition", `${reason}; set --node ${name}=USER@HOST`);
  }
  const prefix = await chooseInspectPrefix(engine);
  const standalone: ContainerDetails[] = [];
  for (const { Id, Labels } of state.containers) {
    if (Labels?.[taskIdLabel] !== undefined || Labels?.[helperLabel] !== undefined) continue;
    const details = await engine.find<ContainerDetails>(`${prefix}/containers/${Id}/json`);
    if (details !== null) standalone.push(details);
  }
  const volumes = state.volumes.filter(isDirectoryVolume);
  const paths = volumes.map(({ Mountpoint }) => Mountpoint);
  const states = await session.operations(name).inspectDirectories(paths);
  const directories = new Map(volumes.map(({ Name }, index) => [Name, states[index] ?? "missing"]));
  const imageIds = [
    ...standalone.map(({ Image }) => Image),
    ...state.containers.filter(isActive).map(({ ImageID }) => ImageID),
  ];
  const images = new Map<string, ImageJson>();
  for (const id of new Set(imageIds)) {
    const image = await engine.find<ImageJson>(`/images/${id}/json`);
    if (image !== null) images.set(id, image);
  }
  return { ...state, standalone, images, directories };
}

/** API 1.52 removed `Config.MacAddress`, the only record of a stopped container's fixed address. */
async function chooseInspectPrefix(engine: Engine): Promise<string> {
  const range = await engine.get<{ ApiVersion?: string; MinAPIVersion?: string }>("/version");
  const minor = (version = "") => Number(version.split(".")[1]);
  return minor(range.MinAPIVersion) <= 51 && minor(range.ApiVersion) > 51 ? "/v1.51" : "";
}

/** Returns true if the volume's data is a directory in the engine's data root. */
export function isDirectoryVolume({ Driver, Options }: VolumeJson): boolean {
  return Driver === "local" && Options?.["device"] === undefined;
}
