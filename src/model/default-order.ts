/** The update order of a project's service whose file states none. */
import { defaultUpdate } from "./defaults.ts";
import { isExclusive } from "./exclusive.ts";
import { isRouted } from "./http-routes.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import { isJob, type ServiceSpec, type UpdateConfig } from "./service.ts";

export type ConfigKind = "update" | "rollback";

/** Returns true if the service has a route, and nothing that only one of its tasks can use. */
function startsFirstByDefault(spec: ServiceSpec): boolean {
  const { labels, ports, task } = spec;
  const writesData = task.container.mounts.some(
    ({ kind, source, readOnly }) => kind !== "tmpfs" && kind !== "image" && source && !readOnly,
  );
  const hasDevice =
    readLabel(shoalLabels.devices, labels) !== null ||
    readLabel(shoalLabels.containerOptions, labels)?.devices !== undefined;
  // The new task would take the port to another node.
  const hasHostPort = ports.some(({ mode, published }) => mode === "host" && published > 0);
  const isAlone = writesData || hasDevice || hasHostPort || isExclusive(labels);
  return isRouted(labels) && !isJob(spec) && !isAlone;
}

/** `orderless` lists the configurations that the file gives without an order. */
export function withDefaultOrder(spec: ServiceSpec, orderless: readonly ConfigKind[]): ServiceSpec {
  if (!startsFirstByDefault(spec)) return spec;
  const isOpen = (kind: ConfigKind) => spec[kind] === null || orderless.includes(kind);
  const stated = spec.update ?? defaultUpdate;
  const update = isOpen("update") ? toStartFirst(stated) : stated;
  if (update.order === "stop-first") return spec;
  // The rollback of a stack has the pace of the update, and a service's own has Docker's defaults.
  const pace = spec.rollback ?? (stated.failureAction === "rollback" ? defaultUpdate : stated);
  return { ...spec, update, rollback: isOpen("rollback") ? toStartFirst(pace) : spec.rollback };
}

/** Returns `spec` without the default orders that `stored` does not have yet. */
export function withoutNewDefaultOrder(
  spec: ServiceSpec,
  requested: ServiceSpec,
  stored: ServiceSpec,
): ServiceSpec {
  const choose = (kind: ConfigKind) =>
    (stored[kind]?.order === "start-first" ? spec : requested)[kind];
  return { ...spec, update: choose("update"), rollback: choose("rollback") };
}

/** A client such as `docker service update` sends the default order back as if it were stated. */
export function keepDefaultOrder(spec: ServiceSpec, stored: ServiceSpec): ServiceSpec {
  const startsFirst = spec.update?.order === "start-first" && startsFirstByDefault(spec);
  const choose = (kind: ConfigKind): UpdateConfig | null => {
    const config = spec[kind];
    if (config?.order !== "start-first" || stored[kind]?.isDefaultOrder !== true) return config;
    const { isDefaultOrder: _, ...rest } = config;
    return startsFirst ? toStartFirst(rest) : { ...rest, order: "stop-first" };
  };
  return { ...spec, update: choose("update"), rollback: choose("rollback") };
}

function toStartFirst(config: UpdateConfig): UpdateConfig {
  return { ...config, order: "start-first", isDefaultOrder: true };
}
