/** Normalizes the requests of a stack deployment, so that two commands can be compared. */
import type { FixtureEngine } from "./fixture-engine.ts";

/**
 * Returns the bodies of the POST requests, starting at `startIndex`. They are keyed by path and
 * object name, and empty fields are removed. The fixture lacks the route that deploys a whole stack,
 * so the command sends the objects one by one.
 */
export function recordedWrites({ requests }: FixtureEngine, from = 0): Record<string, unknown> {
  const writes = requests
    .slice(from)
    .filter(({ method, path }) => method === "POST" && !path.startsWith("/shoal/"));
  return Object.fromEntries(
    writes.map(({ path, body }) => [
      `${path} ${(body as { Name: string }).Name}`,
      withoutEmpty(body),
    ]),
  );
}

function withoutEmpty(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(withoutEmpty);
  const kept = Object.entries(value)
    .map(([key, item]): [string, unknown] => [key, withoutEmpty(item)])
    .filter(([, item]) => (typeof item === "object" ? Object.keys(item ?? {}).length > 0 : item));
  return Object.fromEntries(kept);
}
