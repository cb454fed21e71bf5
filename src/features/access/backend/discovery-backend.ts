/** The backends for tasks with `shoal.api=discover`, which see all stacks but no configuration. */
import type { Backend } from "../../../backend/backend.ts";
import type { SystemBackend } from "../../../backend/system.ts";
import { filterInSteps, mapInSteps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import type { EngineEvent } from "../../../model/event.ts";
import type { Task } from "../../../model/task.ts";
import { selectDiscoverableTasks } from "../../../model/task-api.ts";
import {
  isLimitedEvent,
  toLimitedContainer,
  toLimitedNetwork,
  toLimitedService,
  toLimitedTask,
} from "../model/limited-views.ts";
import { AccessDenied } from "../model/user.ts";
import { hideCauses } from "./restricted-node.ts";

/** The names of secrets and configs are not needed for discovery. */
const swarmEventTypes: readonly EngineEvent["type"][] = ["service", "node", "network"];

/** Returns the backend with which a manager serves the swarm's objects. It hides the manager's own containers. */
export function createSwarmDiscovery(backend: Backend): Backend {
  const { services, tasks, networks, containers, system } = backend;
  const limitTasks = (rows: readonly Task[]) => runInSlices(mapInSteps(rows, toLimitedTask));
  return {
    ...backend,
    services: {
      ...services,
      list: async () => runInSlices(mapInSteps(await services.list(), toLimitedService)),
      get: async (reference) => toLimitedService(await services.get(reference)),
    },
    tasks: {
      ...tasks,
      async list(serviceId) {
        const steps = selectDiscoverableTasks(await tasks.list(serviceId), await services.list());
        return await limitTasks(await runInSlices(steps));
      },
      async upToDate(candidates) {
        // The comparison with the service needs the whole spec.
        const ids = new Set(candidates.map(({ id }) => id));
        const rows = await runInSlices(filterInSteps(await tasks.list(), ({ id }) => ids.has(id)));
        return await limitTasks(await tasks.upToDate(rows));
      },
    },
    networks: {
      ...networks,
      list: async () => (await networks.list()).map(toLimitedNetwork),
      listLocal: async () => [],
      async get(reference) {
        const network = await networks.get(reference);
        if ("vni" in network) return toLimitedNetwork(network);
        throw new AccessDenied("not-found", "label shoal.api", `network ${reference} not found`);
      },
    },
    nodes: hideCauses(backend.nodes),
    containers: { ...containers, list: async () => [] },
    system: limitSystem(system, ({ scope, type }) => {
      return scope === "swarm" && swarmEventTypes.includes(type);
    }),
  };
}

/** Returns the backend with which the task's own node serves its containers. */
export function createNodeDiscovery(backend: Backend): Backend {
  const { containers, system } = backend;
  const refuseSizes = async (): Promise<never> => {
    const message = "permission denied: shoal.api=discover does not allow the parameter size";
    throw new AccessDenied("forbidden", "label shoal.api", message);
  };
  return {
    ...backend,
    containers: {
      ...containers,
      list: async () => (await containers.list()).map(toLimitedContainer),
      get: async (reference) => toLimitedContainer(await containers.get(reference)),
      execs: Object.assign(Object.create(containers.execs), { activeIds: () => [] }),
      // Measuring a container reads all of its directories.
      files: { ...containers.files, sizes: refuseSizes },
    },
    system: limitSystem(system, ({ type }) => type === "container"),
  };
}

function limitSystem(
  system: SystemBackend,
  isVisible: (event: EngineEvent) => boolean,
): SystemBackend {
  return {
    ...system,
    info: async () => ({
      ...(await system.info()),
      dataRoot: "",
      registryMirrors: [],
      insecureRegistries: [],
      proxies: { httpProxy: "", httpsProxy: "", noProxy: "" },
      warnings: [],
    }),
    swarm() {
      const swarm = system.swarm();
      return {
        state: swarm.state,
        nodeId: swarm.nodeId,
        nodeAddress: swarm.nodeAddress,
        error: "",
        controlAvailable: swarm.controlAvailable,
        managers: [],
        nodeCount: swarm.nodeCount,
        managerCount: swarm.managerCount,
        cluster: null,
        warnings: [],
      };
    },
    async *events(query) {
      for await (const event of system.events(query)) {
        if (isLimitedEvent(event) && isVisible(event)) yield event;
      }
    },
  };
}
