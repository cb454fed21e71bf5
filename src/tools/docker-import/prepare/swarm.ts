/** Forms a Shoal swarm from the nodes of Docker's swarm, with the same roles and labels. */

import { isDeepStrictEqual } from "node:util";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { getPort, joinAddress } from "../../../lib/host-port.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { importClusterPort, importDataPathPort } from "../../../model/defaults.ts";
import type { NetworkCheckJson, NodeJson, SwarmJson } from "../../../specs/engine-types.ts";
import type { Engine } from "../engine.ts";
import type { HostInventory, Inventory } from "../inventory.ts";
import { slowRequestTimeoutMs } from "../limits.ts";
import { convertNetwork } from "../plan/convert.ts";
import type { Session } from "../session.ts";
import type { EngineInfo, NetworkDetails } from "../types.ts";

/** Shoal needs its own ports while Docker uses the default ones. Null selects the default. */
export interface SwarmPorts {
  readonly cluster: number | null;
  readonly dataPath: number | null;
}

export async function formSwarm(
  session: Session,
  inventory: Inventory,
  ports: SwarmPorts,
): Promise<void> {
  if (!session.hasSwarm) return;
  const shoal = session.shoal();
  if (inventory.shoal.nodes.length === 0) await initSwarm(session, inventory, ports);
  await session.waitUntil(() => shoal.get("/swarm").then(() => null, errorMessage));
  const { Swarm: swarm } = await shoal.get<EngineInfo>("/info");
  const self = await shoal.get<NodeJson>(`/nodes/${swarm?.NodeID}`);
  const managerAddress = self.ManagerStatus?.Addr ?? "";
  const port = getPort(managerAddress) ?? 0;
  const dataPathPort = swarm?.Cluster?.DataPathPort;
  if ((ports.cluster ?? port) !== port || (ports.dataPath ?? dataPathPort) !== dataPathPort) {
    const reason = `Shoal's swarm already exists with the ports ${port} and ${dataPathPort}`;
    throw failure("failed-precondition", `${reason}; omit --listen-addr and --data-path-port`);
  }
  if (dataPathPort === getDockerDataPathPort(inventory)) {
    const reason = `both swarms use UDP port ${dataPathPort} for overlay networks`;
    const advice = `run "shoal swarm leave --force" on every node, which discards Shoal's swarm`;
    throw failure("failed-precondition", `${reason}; ${advice}`);
  }
  await copyIngressNetwork(session, inventory);
  const { JoinTokens: tokens } = await shoal.get<SwarmJson>("/swarm");
  for (const host of inventory.hosts) {
    const engine = session.shoal(host.name);
    const readState = async () => (await engine.get<EngineInfo>("/info")).Swarm;
    if ((await readState())?.LocalNodeState === "inactive") {
      session.print(`Joining ${host.name} to Shoal's swarm`);
      const token = host.node?.Spec.Role === "manager" ? tokens.Manager : tokens.Worker;
      const request = { ...buildAddresses(session, host, port), RemoteAddrs: [managerAddress] };
      await enterSwarm(engine, "/swarm/join", { ...request, JoinToken: token });
    }
    let nodeId = "";
    await session.waitUntil(async () => {
      nodeId = (await readState())?.NodeID ?? "";
      const node = nodeId === "" ? null : await shoal.find<NodeJson>(`/nodes/${nodeId}`);
      return node?.Status.State === "ready" ? null : `${host.name} is not ready in Shoal's swarm`;
    });
    await copyNodeSpec(session, host, nodeId);
  }
}

/** Throws if the nodes cannot reach each other on Shoal's ports. */
export async function checkConnectivity(session: Session): Promise<void> {
  if (session.journal.nodes.length < 2) return;
  const { Checks: checks } = await session
    .shoal()
    .get<{ Checks: NetworkCheckJson[] }>("/shoal/v1/networks/doctor", slowRequestTimeoutMs);
  const problems = checks
    .filter(({ Problem }) => Problem !== null)
    .map(({ Node, Problem, Advice }) => `${Node}: ${Problem}${Advice ? `; ${Advice}` : ""}`);
  if (problems.length === 0) return;
  const summary = '"shoal network doctor" reports problems between the nodes:';
  throw failure("failed-precondition", [summary, ...problems].join("\n  "));
}

function getDockerDataPathPort({ local }: Inventory): number {
  return local.Swarm?.Cluster?.DataPathPort || 4789;
}

async function initSwarm(session: Session, inventory: Inventory, ports: SwarmPorts) {
  const host = inventory.hosts.find(({ name }) => session.getNode(name).isLocal);
  const cluster = inventory.local.Swarm?.Cluster;
  if (host === undefined) throw failure("internal", "this node is not in Docker's list of nodes");
  const dataPathPort = ports.dataPath ?? importDataPathPort;
  if (dataPathPort === getDockerDataPathPort(inventory)) {
    throw failure("invalid", `Docker uses UDP port ${dataPathPort}; set another --data-path-port`);
  }
  session.print(`Creating Shoal's swarm on ${host.name}`);
  const request = {
    ...buildAddresses(session, host, ports.cluster ?? importClusterPort),
    DataPathPort: dataPathPort,
    DefaultAddrPool: cluster?.DefaultAddrPool,
    SubnetSize: cluster?.SubnetSize,
    Spec: { Labels: cluster?.Spec.Labels, Orchestration: cluster?.Spec.Orchestration },
  };
  await enterSwarm(session.shoal(), "/swarm/init", request);
}

/** Tolerates that the same request of a killed command has succeeded in the meantime. */
async function enterSwarm(engine: Engine, path: string, request: object): Promise<void> {
  try {
    await engine.post(path, request, slowRequestTimeoutMs);
  } catch (error) {
    if (classifyApiError(error) !== "already-in-swarm") throw error;
  }
}

function buildAddresses(session: Session, host: HostInventory, port: number) {
  const address = host.docker?.info.Swarm?.NodeAddr || session.getNode(host.name).address;
  return { ListenAddr: `0.0.0.0:${port}`, AdvertiseAddr: joinAddress(address, port) };
}

/** Gives a new swarm the ingress subnet of Docker's, so that it overlaps no imported network. */
async function copyIngressNetwork(session: Session, inventory: Inventory): Promise<void> {
  const wanted = inventory.docker.networks.find(({ Ingress }) => Ingress === true);
  const isInUse = inventory.shoal.services.length > 0 || session.journal.stage !== "new";
  if (wanted === undefined || isInUse) return;
  const shoal = session.shoal();
  const current = (await shoal.get<NetworkDetails[]>("/networks")).find(({ Ingress }) => Ingress);
  const describe = ({ IPAM, Options }: NetworkDetails) => [
    IPAM?.Config?.[0]?.Subnet,
    Options?.["encrypted"],
    Options?.["com.docker.network.driver.mtu"],
  ];
  if (current !== undefined && isDeepStrictEqual(describe(current), describe(wanted))) return;
  session.print(`Creating network ${wanted.Name}`);
  if (current !== undefined) await shoal.remove(`/networks/${current.Id}`);
  const { request } = convertNetwork(wanted, null, true);
  await shoal.post("/networks/create", request, slowRequestTimeoutMs);
}

/** The role and availability are copied once, so that later changes in Shoal are kept. */
async function copyNodeSpec(session: Session, host: HostInventory, nodeId: string): Promise<void> {
  const record = session.getNode(host.name);
  const { Spec: current, Version } = await session.shoal().get<NodeJson>(`/nodes/${nodeId}`);
  const spec = {
    ...current,
    ...(record.shoalId !== nodeId && host.node?.Spec),
    Labels: { ...current.Labels, ...host.node?.Spec.Labels },
  };
  if (!isDeepStrictEqual(spec, current)) {
    await session.shoal().post(`/nodes/${nodeId}/update?version=${Version.Index}`, spec);
  }
  record.shoalId = nodeId;
  await session.save();
}
