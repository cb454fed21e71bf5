/** Describes the URLs of a stack that has been deployed. */
import type { Cli } from "../../../cli/cli.ts";
import { isRouted, readRouting } from "../../../model/http-routes.ts";
import { httpApiPath, type RouteList } from "../../http/model/status.ts";
import type { DesiredStack } from "../files/desired-stack.ts";

interface Url {
  readonly url: string;
  readonly service: string;
}

/** `printed` has the warnings of the deployment, which are not repeated. */
export async function describeRoutes(
  cli: Cli,
  { name, services }: DesiredStack,
  printed: readonly string[],
): Promise<{ readonly urls: readonly Url[]; readonly warnings: readonly string[] }> {
  const [urls, warnings]: [Url[], string[]] = [[], []];
  if (!services.some(({ Labels }) => isRouted(Labels ?? {}))) return { urls, warnings };
  // The deployment has succeeded, also on dockerd, which has no routes.
  const list = await cli
    .engine()
    .json<RouteList>("GET", `${httpApiPath}/routes`)
    .catch(() => null);
  const hosts = new Map(
    services.map(({ Name, Labels }) => [Name, readRouting(Labels ?? {}).hosts]),
  );
  for (const { Stack, Port, Service, URL, Route, Host, Problems } of list?.Routes ?? []) {
    // The previous version keeps its routes while the new one waits for a release step.
    const isOutdated = hosts.get(Service ?? "")?.includes(Host) === false;
    if (Stack !== name || isOutdated) continue;
    if (Port !== null) urls.push({ url: URL, service: Service ?? "" });
    for (const { Message } of Problems.filter(({ NeedsAction }) => NeedsAction)) {
      if (printed.includes(`${Host}: ${Message}`)) continue;
      warnings.push(`${Route}: ${Message}`);
    }
  }
  return { urls, warnings };
}
