/** Orders groups of tasks so that each comes after the services that it has affinity with. */

import { eachInSteps, mapInSteps, type Steps, sortInSteps } from "../lib/steps.ts";
import { parseAffinityRules } from "../model/placement-labels.ts";
import type { Task } from "../model/task.ts";

type Group = readonly Task[];

export function* orderByAffinity(groups: readonly Group[]): Steps<readonly Group[]> {
  const required = new Map<string, readonly string[]>();
  yield* eachInSteps(groups, (group) => {
    const names = parseAffinityRules(group[0]?.serviceLabels ?? {}).requiredServices;
    if (names.length > 0) required.set(getServiceName(group), names);
  });
  if (required.size === 0) return groups;
  const depths = yield* computeDepths(required);
  const ranked = yield* mapInSteps(groups, (group) => ({
    group,
    depth: depths.get(getServiceName(group)) ?? 0,
  }));
  const sorted = yield* sortInSteps(ranked, (a, b) => a.depth - b.depth);
  return sorted.map(({ group }) => group);
}

function getServiceName([task]: Group): string {
  return task?.serviceName.toLowerCase() ?? "";
}

/**
 * Returns the length of the longest chain of affinity rules from each service. Each service is
 * visited once, because the number of chains can be exponential. A cycle is cut where it closes.
 */
function* computeDepths(
  required: ReadonlyMap<string, readonly string[]>,
): Steps<ReadonlyMap<string, number>> {
  const depths = new Map<string, number>();
  const entered = new Set<string>();
  const stack = [...required.keys()];
  for (let name = stack.pop(); name !== undefined; name = stack.pop()) {
    const others = required.get(name) ?? [];
    if (!entered.has(name)) {
      entered.add(name);
      // The service comes off the stack again after those that it requires.
      stack.push(name);
      for (const other of others) if (required.has(other) && !entered.has(other)) stack.push(other);
    } else if (!depths.has(name)) {
      const deepest = others.reduce((most, other) => Math.max(most, depths.get(other) ?? 0), 0);
      depths.set(name, deepest + 1);
    } else {
      continue;
    }
    yield;
  }
  return depths;
}
