/**
 * Derives the settings of a service's first task with the code that creates its container. A node
 * cannot be asked, because it mounts a task's paths as soon as it creates the container.
 */
import { existsSync } from "node:fs";
import { hostname } from "node:os";
import { writeContainer } from "../../src/api/convert/container.ts";
import { readServiceSpec } from "../../src/api/convert/service-spec.ts";
import { buildContainerRecord, type RequestContext } from "../../src/engine/containers/request.ts";
import { defaultRestart, defaultStopGraceNs } from "../../src/model/defaults.ts";
import { expandContainerSpec } from "../../src/model/expand.ts";
import { shoalLabels } from "../../src/model/labels.ts";
import type { ServiceSpec } from "../../src/model/service.ts";
import { withCgroupDefault } from "../../src/model/task-options.ts";
import type { ServiceSpecJson } from "../../src/specs/engine-types.ts";
import { toContainerRequest } from "../../src/worker/engine-executor.ts";
import { anAssignedTask } from "../../src/worker/testing/fakes.ts";
import { standIn } from "./sandbox.ts";
import { type Inspected, readContainer, type Settings } from "./settings.ts";

const image = {
  id: "sha256:stand-in",
  config: {
    ...standIn,
    env: [],
    workingDir: "",
    user: "",
    labels: {},
    stopSignal: null,
    health: null,
    exposedPorts: [],
    volumes: [],
  },
} as unknown as Parameters<typeof buildContainerRecord>[2];

const isCgroupV1 = !existsSync("/sys/fs/cgroup/cgroup.controllers");

/** What a record takes from its node. */
const context = {
  records: { dataRoot: "/data-root", containerDirectory: () => "/data-root/container" },
  volumes: { getMountpoint: () => "/data-root/volume" },
  images: { find: () => image },
  clock: { now: () => 0 },
  host: { hostname: () => "projects" },
} as unknown as RequestContext;

export function readTaskSettings(json: ServiceSpecJson): Settings {
  const spec = readServiceSpec(json, "plan");
  const { container, networks, restart } = spec.task;
  const settings = readContainer(inspectTask(spec));
  // As in Docker, inspecting a task's container does not show this setting.
  const stopSeconds = (container.stopGraceNs ?? defaultStopGraceNs) / 1e9;
  if (stopSeconds !== defaultStopGraceNs / 1e9) settings.set("StopTimeout", `"${stopSeconds}s"`);
  if (shoalLabels.reserveDevices.key in spec.labels) settings.set("DeviceRequests", "reserved");
  const { mode } = spec;
  const isJob = mode.kind.endsWith("-job");
  const count =
    mode.kind === "replicated"
      ? mode.replicas
      : mode.kind === "replicated-job"
        ? mode.totalCompletions
        : 1;
  settings.set("replicas", String(count));
  const condition = restart?.condition ?? defaultRestart.condition;
  settings.set("restart", `${isJob ? "job " : ""}${condition} ${restart?.maxAttempts ?? 0}`);
  for (const { published, target, protocol } of spec.ports) {
    settings.set(`port ${published}:${target}/${protocol}`, "public");
  }
  for (const { target, aliases } of networks) {
    settings.set(`network ${target}`, "attached");
    for (const name of [...aliases, spec.name])
      settings.set(`name ${name} on ${target}`, "resolves");
  }
  for (const [directory, references] of [
    ["/run/secrets/", container.secrets],
    ["/", container.configs],
  ] as const) {
    for (const { file } of references) {
      settings.set(
        `mount ${file.name.startsWith("/") ? "" : directory}${file.name}`,
        "secret or config",
      );
    }
  }
  return settings;
}

function inspectTask(spec: ServiceSpec): Inspected {
  const task = anAssignedTask("task", {
    serviceName: spec.name,
    serviceLabels: spec.labels,
    slot: 1,
  });
  const container = expandContainerSpec(spec.task.container, task, {
    hostname: hostname(),
    os: "linux",
    architecture: "amd64",
  });
  const isOnHost = spec.task.networks.some(({ target }) => target === "host");
  const request = toContainerRequest(
    { ...task, spec: { ...spec.task, container } },
    { networks: [], ports: [], host: isOnHost },
    () => [],
  );
  return writeContainer(
    buildContainerRecord(context, withCgroupDefault(request, isCgroupV1), image),
    "overlay2",
    [],
    new Map(),
  ) as Inspected;
}
