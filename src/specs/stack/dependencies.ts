/**
 * Resolves `depends_on`. The Docker CLI ignores this key, so it must never cause a deployment to
 * fail.
 */
import { type Dict, YamlNode } from "./yaml-node.ts";

/**
 * Sorts the services so that each one follows its dependencies. Dependencies on undefined services
 * and dependencies that would form a cycle are removed with a warning.
 */
export function orderServices(services: Dict, warn: (message: string) => void): Dict {
  const all = new YamlNode(services, "services");
  const ordered = new Map<string, Dict>();
  const visiting = new Set<string>();
  const enter = (name: string) => {
    visiting.add(name);
    const pending = all.at(name).at("depends_on").entries().reverse();
    return { name, pending, kept: [] as [string, unknown][] };
  };
  for (const root of Object.keys(services)) {
    const path = ordered.has(root) ? [] : [enter(root)];
    for (let current = path.at(-1); current !== undefined; current = path.at(-1)) {
      const { name, pending, kept } = current;
      const [dependency, entry] = pending.pop() ?? [];
      const warningPrefix = `Ignoring depends_on of service ${name} on ${dependency}`;
      if (dependency === undefined) {
        ordered.set(name, { ...(services[name] as Dict), depends_on: Object.fromEntries(kept) });
        visiting.delete(name);
        path.pop();
      } else if (!Object.hasOwn(services, dependency))
        warn(`${warningPrefix}: the service is not defined`);
      else if (visiting.has(dependency))
        warn(`${warningPrefix}: the services would wait for each other`);
      else {
        kept.push([dependency, entry?.value]);
        if (!ordered.has(dependency)) path.push(enter(dependency));
      }
    }
  }
  return Object.fromEntries(ordered);
}
