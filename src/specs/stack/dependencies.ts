/** Resolves `depends_on`. The Docker CLI drops the key, so no use of it may fail a deployment. */
import { type Dict, Part } from "./part.ts";

/**
 * Returns the services with each one after its dependencies. Dependencies on undefined services, and
 * those that close a cycle, are removed with a warning.
 */
export function orderServices(services: Dict, warn: (message: string) => void): Dict {
  const all = new Part(services, "services");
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
      const [other, entry] = pending.pop() ?? [];
      const ignoring = `Ignoring depends_on of service ${name} on ${other}`;
      if (other === undefined) {
        ordered.set(name, { ...(services[name] as Dict), depends_on: Object.fromEntries(kept) });
        visiting.delete(name);
        path.pop();
      } else if (!Object.hasOwn(services, other)) warn(`${ignoring}: the service is not defined`);
      else if (visiting.has(other)) warn(`${ignoring}: the services would wait for each other`);
      else {
        kept.push([other, entry?.value]);
        if (!ordered.has(other)) path.push(enter(other));
      }
    }
  }
  return Object.fromEntries(ordered);
}
