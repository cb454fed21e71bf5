/** Adds the server errors of a service's routes to the verdict on it. */
import { command, say, withCode } from "../../../lib/advice.ts";
import { findOpenErrors, readRollbackErrors } from "../../../manager/common/update-errors.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import { describeFailingRoute, hasRoute, showFailedRequests } from "./failing-routes.ts";

export function withHttpErrors(verdict: Verdict, { service, view }: VerdictContext): Verdict {
  const { name } = service.spec;
  const look = say`Run ${showFailedRequests(name)} to see the failed requests.`;
  if (verdict.state === "update-failed" && findOpenErrors(service) !== undefined) {
    const resume = say`If the cause is outside the service, correct it, send requests to the site, and run ${command("service resume", name)}.`;
    return { ...verdict, advice: say`${verdict.advice ?? ""} ${look} ${resume}` };
  }
  if (verdict.state !== "healthy") return verdict;
  const [first, ...others] = (service.failingRoutes ?? [])
    .filter(({ route }) => hasRoute(service, route))
    .sort((a, b) => a.since - b.since);
  if (first === undefined) {
    const wasRolledBack = readRollbackErrors(service.updateStatus) !== null;
    return wasRolledBack ? { ...verdict, advice: verdict.advice ?? look } : verdict;
  }
  const { cause, remedy } = describeFailingRoute(view, service, first);
  const sites = others.length > 0 ? `and ${others.length} more answer` : "answers";
  return {
    state: "degraded",
    summary: say`site ${first.route} ${sites} with server errors, ${verdict.summary}`,
    error: withCode("http-errors", cause),
    advice: say`Run ${remedy}.`,
  };
}
