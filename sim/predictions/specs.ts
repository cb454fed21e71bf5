/** Generates and edits the services of a swarm whose nodes have four CPUs each. */

import { stackLabel } from "../../src/features/access/model/user.ts";
import { testVolumeMount } from "../../src/features/volumes/control/testing/volume-fixture.ts";
import { nsPerMs } from "../../src/lib/clock.ts";
import { testServiceSpec, testTaskSpec } from "../../src/manager/testing/rows.ts";
import { defaultUpdate } from "../../src/model/defaults.ts";
import type { ServiceMode, ServiceSpec } from "../../src/model/service.ts";
import type { Labels } from "../../src/model/stored.ts";
import type { Placement, TaskSpec } from "../../src/model/task.ts";
import type { SimRandom } from "../random.ts";

export const zones: readonly string[] = ["a", "b"];

export function generateService(random: SimRandom, stack: string, suffix: string): ServiceSpec {
  const name = `${stack}_${suffix}`;
  const kind = random.pick(["plain", "plain", "canary", "canary", "data", "data", "global", "job"]);
  const priority = random.pick([null, null, -5, 5, 10]);
  const labels: Labels = {
    [stackLabel]: stack,
    ...(priority !== null && { "shoal.priority": String(priority) }),
    ...(kind === "canary" && { "shoal.canary": random.pick(["1", "1", "2", "100%"]) }),
    ...(kind === "canary" && random.chance(300) && { "shoal.canary.promote": "5s" }),
  };
  const base = testTaskSpec();
  const mounts = kind === "data" ? [generateMount(random, name)] : [];
  const task: TaskSpec = {
    ...base,
    container: { ...base.container, mounts },
    reservations: generateReservations(random),
    limits: { nanoCpus: 2e9, memoryBytes: 0, pids: 0 },
    placement: generatePlacement(random),
    ...(kind === "job" && {
      restart: { condition: "on-failure", delayNs: null, maxAttempts: null, windowNs: null },
    }),
  };
  const update = {
    ...defaultUpdate,
    parallelism: random.pick([1, 1, 1, 2, 0]),
    order: random.pick(["stop-first", "stop-first", "start-first"] as const),
    failureAction: random.pick(["pause", "pause", "rollback"] as const),
    monitorNs: 1_000 * nsPerMs,
  };
  const mode = generateMode(random, kind);
  return testServiceSpec({ name, labels, mode, task, update: kind === "job" ? null : update });
}

/** Changes one setting of a service. */
export function editService(random: SimRandom, spec: ServiceSpec): ServiceSpec {
  const { task, mode, labels } = spec;
  const withTask = (changes: Partial<TaskSpec>) => ({ ...spec, task: { ...task, ...changes } });
  switch (random.pick(["image", "image", "scale", "reserve", "place", "priority"])) {
    case "scale":
      return mode.kind === "replicated" ? { ...spec, mode: generateMode(random, "plain") } : spec;
    case "reserve":
      return withTask({ reservations: generateReservations(random) });
    case "place":
      return withTask({ placement: generatePlacement(random) });
    case "priority":
      return { ...spec, labels: { ...labels, "shoal.priority": random.pick(["-5", "0", "20"]) } };
    default:
      return withTask({ container: { ...task.container, image: `app:${random.below(1_000)}` } });
  }
}

function generateMode(random: SimRandom, kind: string): ServiceMode {
  if (kind === "global") return { kind: "global" };
  if (kind !== "job")
    return { kind: "replicated", replicas: random.between(1, kind === "data" ? 3 : 5) };
  if (random.chance(300)) return { kind: "global-job" };
  return { kind: "replicated-job", maxConcurrent: random.between(1, 2), totalCompletions: 3 };
}

function generateMount(random: SimRandom, service: string) {
  const source = `${service}_data${random.chance(400) ? "{{.Task.Slot}}" : ""}`;
  const labels = random.pick<Labels>([
    {},
    { "shoal.volume": "pinned" },
    { "shoal.volume": "follow" },
    { "shoal.volume": "follow" },
    { "shoal.volume": "follow", "shoal.volume.writers": "one" },
  ]);
  return testVolumeMount(source, labels);
}

function generateReservations(random: SimRandom): TaskSpec["reservations"] {
  const cpus = random.pick([0, 0, 0.5, 0.5, 1, 1, 2]);
  return cpus === 0 ? null : { nanoCpus: cpus * 1e9, memoryBytes: 0 };
}

function generatePlacement(random: SimRandom): Placement {
  return {
    constraints: random.chance(350) ? [`node.labels.zone==${random.pick(zones)}`] : [],
    spreadOver: random.chance(400) ? ["node.labels.zone"] : [],
    maxReplicas: 0,
    platforms: [],
  };
}
