/** Converts a Docker service to a Shoal service. */
import type { ServiceJson, ServiceSpecJson } from "../../../specs/engine-types.ts";
import { parkedLabel } from "../types.ts";
import { convertBindSource, type PlanInput, type Reporter, replaceLogDriver } from "./convert.ts";
import { planServiceImage } from "./images.ts";
import type { DataPlacement, ServicePlan } from "./types.ts";
import { findServiceError } from "./validate.ts";
import { isSameTarget, listNamedMounts } from "./volumes.ts";
import { isJob, type ServiceWorkload } from "./workloads.ts";

export function planService(
  workload: ServiceWorkload,
  placement: DataPlacement,
  input: PlanInput,
  report: Reporter,
): ServicePlan {
  const { service, name, tasks } = workload;
  const { inventory } = input;
  const spec = structuredClone(service.Spec);
  const template = spec.TaskTemplate;
  const networks = template.Networks ?? spec.Networks ?? [];
  delete spec.Networks;
  for (const attachment of networks) {
    const id = attachment.Target ?? "";
    const network = inventory.docker.networks.find(({ Id }) => Id === id);
    attachment.Target = network?.Name ?? inventory.predefinedNetworks.get(id) ?? id;
  }
  if (networks.length > 0) template.Networks = networks;
  for (const mount of template.ContainerSpec?.Mounts ?? []) {
    if ((mount.Type ?? "bind") !== "bind") continue;
    mount.Source = convertBindSource(mount.Source ?? "", input, report);
  }
  const { Name: logDriver = "", Options: logOptions = {} } = template.LogDriver ?? {};
  const replacement = replaceLogDriver(logDriver, logOptions, input, report);
  if (replacement !== null) template.LogDriver = { Name: replacement };
  keepAssignedPorts(spec, service, report);
  const error = findServiceError(spec);
  if (error !== null) report.obstacle(error);
  checkState(workload, input, report);
  checkAnonymousVolumes(workload, input, report);
  checkEngineLabels(spec, input, report);
  return {
    id: service.ID,
    name,
    dockerSpec: service.Spec,
    shoalSpec: spec,
    tasks: tasks.map(({ host, container }) => ({ node: host.name, imageId: container.ImageID })),
    registryImage: planServiceImage(workload, report),
    placement,
  };
}

/** Writes the ingress ports that Docker chose into the spec, because clients rely on them. */
function keepAssignedPorts(spec: ServiceSpecJson, service: ServiceJson, report: Reporter): void {
  const ports = spec.EndpointSpec?.Ports ?? [];
  const fixed = ports.map(({ PublishedPort, Protocol }) => `${PublishedPort}/${Protocol}`);
  const assigned = (service.Endpoint?.Ports ?? []).filter(
    ({ PublishedPort, Protocol }) =>
      PublishedPort && !fixed.includes(`${PublishedPort}/${Protocol}`),
  );
  for (const [index, port] of ports.entries()) {
    if (port.PublishedPort) continue;
    const position = assigned.findIndex(
      ({ TargetPort, Protocol }) => TargetPort === port.TargetPort && Protocol === port.Protocol,
    );
    const published = position < 0 ? undefined : assigned.splice(position, 1)[0]?.PublishedPort;
    if (published === undefined) {
      report.note(`the host port of its port ${port.TargetPort} is chosen again for each task`);
      continue;
    }
    ports[index] = { ...port, PublishedPort: published };
    report.note(`its spec gets the published port ${published}, which Docker had chosen`);
  }
}

function checkState({ service, name, tasks }: ServiceWorkload, input: PlanInput, report: Reporter) {
  if (input.inventory.shoal.services.some(({ Spec }) => Spec.Name === name)) {
    report.obstacle("Shoal already has a service of this name; remove it there");
  }
  if (service.Spec.Labels?.[parkedLabel] !== undefined) {
    report.obstacle("another import has stopped it; use the node and --state-dir of that import");
  }
  if (["updating", "rollback_started"].includes(service.UpdateStatus?.State ?? "")) {
    report.obstacle("it is being updated; wait for the update to end");
  }
  const replicas = service.Spec.Mode.Replicated?.Replicas ?? 0;
  if (tasks.length < replicas) {
    report.note(
      `${tasks.length} of its ${replicas} tasks are running, and a switch expects no more`,
    );
  }
  if (isJob(service.Spec)) report.note("the job runs again when it is imported");
}

function checkAnonymousVolumes(workload: ServiceWorkload, input: PlanInput, report: Reporter) {
  const named = listNamedMounts(workload);
  const targets = workload.tasks.flatMap(({ host, container }) =>
    (container.Mounts ?? [])
      .filter(({ Name = "" }) => host.docker?.directories.get(Name) === "data")
      .map(({ Destination }) => Destination)
      .filter((target) => !named.some(({ Target }) => isSameTarget(Target, target))),
  );
  for (const target of new Set(targets)) {
    const subject = `its anonymous volume at ${target} has data, which a new task does not get`;
    if (input.choices.ignoresAnonymousVolumes) report.note(`${subject}; it stays in Docker`);
    else
      report.obstacle(`${subject}; copy it to a named volume, or use --ignore-anonymous-volumes`);
  }
}

function checkEngineLabels(spec: ServiceSpecJson, { inventory }: PlanInput, report: Reporter) {
  const placement = JSON.stringify(spec.TaskTemplate.Placement ?? {});
  const keys = [...placement.matchAll(/engine\.labels\.([\w.-]+)/gi)].map(([, key]) => key);
  for (const { name, docker, shoal } of inventory.hosts) {
    for (const label of docker?.info.Labels ?? []) {
      if (shoal === null || shoal.info.Labels?.includes(label)) continue;
      if (!keys.includes(label.split("=")[0])) continue;
      report.obstacle(
        `its placement uses the engine label ${label}; add it to "labels" in /etc/shoal/daemon.json on ${name}`,
      );
    }
  }
}
