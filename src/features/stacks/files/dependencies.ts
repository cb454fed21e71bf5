/**
 * Resolves `depends_on`. The Docker CLI ignores this key, so it must never cause the deployment of a
 * stack file to fail.
 */
import type { Report } from "./problems.ts";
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

/** Compose refuses a dependency on a missing service unless it is optional. Returns the services without those. */
export function requireDependencies(services: Dict, report: Report): Dict {
  const entries = new YamlNode(services, "services").entries().map(([name, service]) => {
    const kept = service
      .child("depends_on")
      .entries()
      .filter(([dependency, entry]) => {
        if (Object.hasOwn(services, dependency)) return true;
        if (entry.child("required").value === false) return false;
        const error = entry.invalid(
          `: service ${dependency} is not defined, or its profile is not enabled with --profile`,
        );
        report({ error, key: entry.keyPath });
        return false;
      });
    const dependencies = Object.fromEntries(kept.map(([key, { value }]) => [key, value]));
    return [name, { ...(service.value as Dict), depends_on: dependencies }];
  });
  return Object.fromEntries(entries);
}
