/** Waits until an engine's containers and tasks are in a stable state, and collects the values that it generated. */
import { until } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { idleProcess } from "./container-scenario.ts";

const settleMsMax = 45_000;
/** A health check with a longer interval never runs during a scenario. */
const healthIntervalNsMax = 60e9;
const dynamicPortMin = 30_000;

interface Container {
  readonly Id: string;
  readonly Name: string;
  readonly State: { readonly Status: string; readonly Health?: { readonly Status: string } };
  readonly Config: {
    readonly Labels: Readonly<Record<string, string>> | null;
    readonly Healthcheck?: { readonly Interval?: number; readonly Test?: readonly string[] };
  };
  readonly Mounts: readonly { readonly Name?: string; readonly Destination: string }[] | null;
  readonly NetworkSettings: {
    readonly Ports: Readonly<
      Record<string, readonly { readonly HostPort: string }[] | null>
    > | null;
    readonly Networks: Readonly<
      Record<string, { readonly IPAddress: string; readonly MacAddress: string }>
    > | null;
  };
}

interface Service {
  readonly ID: string;
  readonly Spec: {
    readonly Name: string;
    readonly Mode: { readonly Replicated?: { readonly Replicas: number } };
    readonly TaskTemplate: { readonly ForceUpdate?: number };
  };
}

interface Task {
  readonly ServiceID: string;
  readonly DesiredState: string;
  readonly Spec: { readonly ForceUpdate?: number };
  readonly Status: { readonly State: string };
}

async function isStable(node: LoneNode, { Id, State, Config }: Container): Promise<boolean> {
  if (State.Status === "restarting" || State.Status === "removing") return false;
  if (State.Status !== "running") return true;
  const checksSoon = (Config.Healthcheck?.Interval ?? Infinity) < healthIntervalNsMax;
  // After `unpause`, dockerd reports "unhealthy" until the next check has run.
  const final = Config.Healthcheck?.Test?.at(-1)?.includes("exit 1") ? "unhealthy" : "healthy";
  if (checksSoon && State.Health?.Status !== final) return false;
  const top = await node.get<{ Processes: string[][] | null }>(`/containers/${Id}/top`);
  return (top.Processes ?? []).some((columns) => columns.at(-1) === idleProcess);
}

/** Returns "failed" if a task of the current specification failed, because such a service never converges. */
function serviceState({ ID, Spec }: Service, all: readonly Task[]): "ready" | "failed" | "busy" {
  const tasks = all.filter(({ ServiceID }) => ServiceID === ID);
  const isCurrent = (task: Task): boolean =>
    (task.Spec.ForceUpdate ?? 0) === (Spec.TaskTemplate.ForceUpdate ?? 0);
  if (tasks.some((task) => isCurrent(task) && /failed|rejected/.test(task.Status.State)))
    return "failed";
  const running = tasks.filter(({ Status }) => Status.State === "running");
  const wanted = running.every((task) => isCurrent(task) && task.DesiredState === "running");
  return wanted && running.length === (Spec.Mode.Replicated?.Replicas ?? 1) ? "ready" : "busy";
}

/** Waits for all services. Returns false if one of them has a failed task. */
export async function settleServices(
  node: LoneNode,
  placeholders: Map<string, string>,
): Promise<boolean> {
  const look = async () => {
    const services = await node.get<Service[]>("/services");
    const tasks = await node.get<Task[]>("/tasks");
    for (const { ID, Spec } of services) placeholders.set(ID, `<service ${Spec.Name}>`);
    const states = services.map((service) => serviceState(service, tasks));
    return states.includes("busy") ? null : states;
  };
  return !(await until("the services to converge", look, settleMsMax)).includes("failed");
}

export function addId(placeholders: Map<string, string>, id: string, name: string): void {
  if (placeholders.has(id)) return;
  placeholders.set(id, `<${name}>`);
  placeholders.set(id.slice(0, 12), `<${name} short>`);
}

function addContainer(placeholders: Map<string, string>, container: Container): void {
  const task = container.Config.Labels?.["com.docker.swarm.task.id"];
  if (task !== undefined) placeholders.set(task, "<task>");
  const name = task === undefined ? container.Name.slice(1) : "task container";
  addId(placeholders, container.Id, name);
  for (const { Name = "", Destination } of container.Mounts ?? []) {
    if (/^[0-9a-f]{64}$/.test(Name)) addId(placeholders, Name, `volume at ${Destination}`);
  }
  const { Networks, Ports } = container.NetworkSettings;
  for (const [network, { IPAddress, MacAddress }] of Object.entries(Networks ?? {})) {
    if (IPAddress) placeholders.set(IPAddress, `<${name} on ${network}>`);
    if (MacAddress) placeholders.set(MacAddress, `<MAC of ${name} on ${network}>`);
  }
  for (const { HostPort } of Object.values(Ports ?? {}).flatMap((bindings) => bindings ?? [])) {
    if (Number(HostPort) >= dynamicPortMin) placeholders.set(HostPort, "<port>");
  }
}

export async function settleContainers(
  node: LoneNode,
  placeholders: Map<string, string>,
): Promise<void> {
  const look = async (): Promise<Container[] | null> => {
    const containers: Container[] = [];
    for (const { Id } of await node.get<{ Id: string }[]>("/containers/json?all=1")) {
      const container = await node.get<Container>(`/containers/${Id}/json`);
      if (!(await isStable(node, container))) return null;
      containers.push(container);
    }
    return containers;
  };
  for (const container of await until("the containers to settle", look, settleMsMax))
    addContainer(placeholders, container);
  for (const { Id, Name } of await node.get<{ Id: string; Name: string }[]>("/networks"))
    addId(placeholders, Id, `network ${Name}`);
}
