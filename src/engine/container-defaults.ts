/** Settings of this node for containers that say nothing of them: dockerd's `default-ulimits` and `init`. */
import type { ContainerSpec } from "../model/task.ts";

export interface ContainerDefaults {
  readonly ulimits: ContainerSpec["ulimits"];
  readonly init: boolean;
}

/** A container's own limits stand over the node's of the same name. */
export function withDefaults(spec: ContainerSpec, defaults: ContainerDefaults): ContainerSpec {
  const own = new Set(spec.ulimits.map(({ name }) => name));
  return {
    ...spec,
    ulimits: [...spec.ulimits, ...defaults.ulimits.filter(({ name }) => !own.has(name))],
    ...(spec.init === null && defaults.init && { defaultInit: true }),
  };
}
