/** Reports what the rollback or the abort of a stack has changed, and whether its sites work. */

import { setTimeout as sleep } from "node:timers/promises";
import { type Cli, reportWarning } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { command, named, say, withCode } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { isRouted } from "../../../model/http-routes.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import { httpApiPath, type RouteList } from "../../http/model/status.ts";
import { failingRateMin, type RollbackTraffic } from "../../http/model/traffic.ts";
import { stackLabel } from "../files/stack.ts";
import { fetchHistory } from "./stack-state.ts";

/** Errors are watched for this many periods, because a restarted database causes some that pass. */
const watchedPeriods = 2;
const periodMs = 5_000;
/** Fewer errors than this cause only a warning. */
const errorsMin = 3;
const listedVariablesMax = 20;

/** The variables of each service, as NAME=VALUE. Null if they could not be read. */
type Variables = ReadonlyMap<string, readonly string[]> | null;

interface Responses extends RollbackTraffic {
  readonly Route: string;
  readonly Service: string;
}

export async function fetchVariables(cli: Cli, stack: string): Promise<Variables> {
  const services = await fetchServices(cli, stack);
  return (
    services &&
    new Map(
      services.map(({ Spec }) => [Spec.Name ?? "", Spec.TaskTemplate.ContainerSpec?.Env ?? []]),
    )
  );
}

/** Names the variables that differ, and never their values. */
export function describeChangedVariables(before: Variables, after: Variables): string[] {
  return [...(after ?? [])].flatMap(([service, restored]) => {
    const [old, current] = [new Set(before?.get(service) ?? restored), new Set(restored)];
    const differing = [...old, ...current].filter((entry) => old.has(entry) !== current.has(entry));
    const names = [...new Set(differing.map((entry) => entry.split("=", 1)[0]))].sort();
    if (names.length === 0) return [];
    const rest = names.length - listedVariablesMax;
    const list =
      names.slice(0, listedVariablesMax).join(", ") + (rest > 0 ? ` and ${rest} more` : "");
    return `The rollback changes these variables of service ${service}: ${list}`;
  });
}

/**
 * Throws `failed-precondition` if a route of the stack keeps answering with server errors after the
 * rollback `revision`. It returns at once if the proxies have seen none.
 */
export async function requireWorkingRoutes(
  cli: Cli,
  stack: string,
  revision: number | null,
): Promise<void> {
  const read = () => fetchResponses(cli, stack, revision);
  const first = await read();
  if (first === null) return await warnAboutUnknownRoutes(cli, stack);
  let failing = first.filter(isFailing);
  for (let period = 0; period < watchedPeriods && failing.length > 0; period++) {
    await sleep(periodMs, undefined, { signal: cli.signal });
    const latest = await read();
    failing = failing.flatMap((earlier) => {
      const next = latest?.find(({ Route }) => Route === earlier.Route) ?? earlier;
      // Without further responses, and after an election, the earlier ones decide.
      if (next.Requests <= earlier.Requests) return earlier;
      const [Requests, Errors] = [next.Requests - earlier.Requests, next.Errors - earlier.Errors];
      return isFailing({ Requests, Errors }) ? next : [];
    });
  }
  for (const route of failing.filter(({ Errors }) => Errors < errorsMin)) {
    reportWarning(
      cli,
      "http-errors",
      `${route.Route}: ${countErrors(route)}, which is too few to judge`,
    );
  }
  const degraded = failing.filter(({ Errors }) => Errors >= errorsMin);
  const [worst] = degraded.sort((a, b) => b.Errors - a.Errors);
  if (worst === undefined) return;
  const states = degraded.map((route) => `${route.Route} is degraded: ${countErrors(route)}`);
  const advice = await advise(cli, stack, worst);
  const message = say`stack ${named("stack", stack)} runs revision ${String(revision)}, but ${escapeLine(states.join("; "))}. ${advice}`;
  throw failure("failed-precondition", withCode("http-errors", message));
}

function isFailing({ Requests, Errors }: Pick<Responses, "Requests" | "Errors">): boolean {
  return Errors > 0 && Errors >= failingRateMin * Requests;
}

function countErrors({ Requests, Errors }: Responses): string {
  return `${Errors} of ${Requests} requests since the rollback got a 5xx status`;
}

async function advise(cli: Cli, stack: string, { Service, RollForwardTo }: Responses) {
  const look = say`See ${command("service logs", Service, { flags: ["--tail", "50"] })}`;
  if (RollForwardTo === null) return look;
  const history = await fetchHistory(cli, stack).catch(() => []);
  const { Outcome = "deployed" } = history.find(({ Revision }) => Revision === RollForwardTo) ?? {};
  const caveat =
    Outcome === "deployed"
      ? ""
      : `; the outcome of that revision is "${Outcome}", and a rollback runs none of its jobs and release steps`;
  const forward = command("stack rollback", stack, { flags: ["--to", String(RollForwardTo)] });
  return say`${look}. If the rollback has caused the errors, roll forward with ${forward}${caveat}`;
}

/** Returns null if the leader did not answer. One of an earlier release counts no responses. */
async function fetchResponses(
  cli: Cli,
  stack: string,
  revision: number | null,
): Promise<Responses[] | null> {
  const list = await cli
    .engine()
    .json<RouteList>("GET", `${httpApiPath}/routes`)
    .catch(() => null);
  const routes = list?.Routes.filter(({ Stack }) => Stack === stack);
  if (routes === undefined || routes.some(({ Traffic }) => Traffic === null)) return null;
  return routes.flatMap(({ Route, Service, SinceRollback }) =>
    SinceRollback?.Revision === revision ? { Route, Service, ...SinceRollback } : [],
  );
}

async function warnAboutUnknownRoutes(cli: Cli, stack: string): Promise<void> {
  const services = await fetchServices(cli, stack);
  if (services?.some(({ Spec }) => isRouted(Spec.Labels ?? {})) === false) return;
  reportWarning(
    cli,
    "route-problem",
    say`the routes of stack ${stack} could not be checked; see ${command("http ls")}`,
  );
}

/** Returns null after an error, because a report must neither prevent nor fail a rollback. */
function fetchServices(cli: Cli, stack: string): Promise<ServiceJson[] | null> {
  const query = { filters: filterQuery({ label: { [`${stackLabel}=${stack}`]: true } }) };
  return cli
    .engine()
    .json<ServiceJson[]>("GET", "/services", { query })
    .catch(() => null);
}
