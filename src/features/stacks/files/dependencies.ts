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
  const servicesNode = new YamlNode(services, "services");
  const ordered = new Map<string, Dict>();
  const visiting = new Set<string>();
  const startVisit = (name: string) => {
    visiting.add(name);
    const pending = servicesNode.child(name).child("depends_on").entries().reverse();
    return { name, pending, kept: [] as [string, unknown][] };
  };
  for (const root of Object.keys(services)) {
    const stack = ordered.has(root) ? [] : [startVisit(root)];
    for (let current = stack.at(-1); current !== undefined; current = stack.at(-1)) {
      const { name, pending, kept } = current;
      const [dependency, entry] = pending.pop() ?? [];
      const warningPrefix = `Ignoring depends_on of service ${name} on ${dependency}`;
      if (dependency === undefined) {
        ordered.set(name, { ...(services[name] as Dict), depends_on: Object.fromEntries(kept) });
        visiting.delete(name);
        stack.pop();
      } else if (!Object.hasOwn(services, dependency))
        warn(`${warningPrefix}: the service is not defined`);
      else if (visiting.has(dependency))
        warn(`${warningPrefix}: the services would wait for each other`);
      else {
        kept.push([dependency, entry?.value]);
        if (!ordered.has(dependency)) stack.push(startVisit(dependency));
      }
    }
  }
  return Object.fromEntries(ordered);
}
