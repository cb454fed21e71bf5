/** Prints the URLs of a stack that has been deployed. */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { isRouted } from "../../../model/http-routes.ts";
import { httpApiPath, type RouteList } from "../../http/model/status.ts";
import type { DesiredStack } from "../files/desired-stack.ts";

/** `printed` has the warnings of the deployment, which are not repeated. */
export async function printRoutes(
  cli: Cli,
  { name, services }: DesiredStack,
  printed: readonly string[],
): Promise<void> {
  if (!services.some(({ Labels }) => isRouted(Labels ?? {}))) return;
  // The deployment has succeeded, also on dockerd, which has no routes.
  const list = await cli
    .engine()
    .json<RouteList>("GET", `${httpApiPath}/routes`)
    .catch(() => null);
  for (const { Stack, Port, Service, URL, Route, Host, Problems } of list?.Routes ?? []) {
    if (Stack !== name) continue;
    if (Port !== null) printLine(cli, `Routing ${URL} to service ${Service}`);
    for (const { Message } of Problems.filter(({ NeedsAction }) => NeedsAction)) {
      if (printed.includes(`${Host}: ${Message}`)) continue;
      warn(cli, escapeLine(`WARNING: ${Route}: ${Message}`));
    }
  }
}
