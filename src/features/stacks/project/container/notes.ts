/** Lists the container settings whose effect depends on the node that runs the task. */
import type { ContainerOptions } from "../../../../model/container-options.ts";
import type { ServiceSpecJson } from "../../../../specs/engine-types.ts";
import type { YamlNode } from "../../files/yaml-node.ts";
import type { ProjectNote } from "../note.ts";

export function listContainerNotes(
  { TaskTemplate: task }: ServiceSpecJson,
  service: YamlNode,
  options: ContainerOptions,
): readonly Omit<ProjectNote, "service">[] {
  const isPlaced =
    (task.Placement?.Constraints ?? []).length > 0 ||
    service.child("deploy").child("mode").text().startsWith("global");
  const hasProfile = options.security_opt?.some((option) => option.startsWith("apparmor="));
  const hasGateway = task.ContainerSpec?.Hosts?.some((line) => line.startsWith("host-gateway "));
  const notes: readonly (readonly [unknown, ProjectNote["kind"], string])[] = [
    [
      options.devices !== undefined && !isPlaced,
      "warning",
      "a task fails on a node that lacks its devices; if only some nodes have them, select those with deploy.placement.constraints",
    ],
    [hasGateway, "setting", "host-gateway is the node that runs the task"],
    [
      hasProfile,
      "setting",
      "the AppArmor profile applies only on nodes that have AppArmor, and must be loaded there",
    ],
    [options.oom_kill_disable, "setting", "oom_kill_disable applies only on nodes with cgroup v1"],
    [
      task.Resources?.MemorySwappiness !== undefined,
      "setting",
      "mem_swappiness applies only on nodes with cgroup v1",
    ],
    [
      (options.cpu_rt_period ?? options.cpu_rt_runtime) !== undefined,
      "warning",
      "cpu_rt_period and cpu_rt_runtime need a node with cgroup v1 and real-time group scheduling",
    ],
  ];
  return notes.flatMap(([applies, kind, message]) => (applies ? { kind, message } : []));
}
