/** Prints the URLs of a stack that has been deployed. */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { isRouted } from "../../../model/http-routes.ts";
import { httpApiPath, type RouteList } from "../../http/model/status.ts";
import type { DesiredStack } from "../files/desired-stack.ts";

export async function printRoutes(cli: Cli, { name, services }: DesiredStack): Promise<void> {
  if (!services.some(({ Labels }) => isRouted(Labels ?? {}))) return;
  // The deployment has succeeded, also on dockerd, which has no routes.
  const list = await cli
    .engine()
    .json<RouteList>("GET", `${httpApiPath}/routes`)
    .catch(() => null);
  for (const { Stack, Port, Service, URL, Route, Problems } of list?.Routes ?? []) {
    if (Stack !== name) continue;
    if (Port !== null) printLine(cli, `Routing ${URL} to service ${Service}`);
    for (const { Message } of Problems.filter(({ NeedsAction }) => NeedsAction)) {
      warn(cli, escapeLine(`WARNING: ${Route}: ${Message}`));
    }
  }
}
