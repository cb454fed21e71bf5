/** Describes where a route leads and whom it admits, and why its service cannot answer. */

import { isReadyTask } from "../../../manager/common/ready-tasks.ts";
import { formatRoute } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { asServed } from "../../../model/served-spec.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import type { View } from "../../../store/types.ts";
import { describeIgnoredLabel, findClosingLabel } from "../model/ignored-labels.ts";
import type { HttpSettings } from "../model/settings.ts";
import { readSiteRules } from "../model/site-rules.ts";
import type { RouteStatus } from "../model/status.ts";
import { findAuthService } from "./forward-auth.ts";
import { getOwner } from "./hosts.ts";
import { findLoginState } from "./login.ts";
import { findPasswords } from "./lookup.ts";
import type { Problem } from "./problem.ts";
import type { ResolvedRoute } from "./routes.ts";
import { findOutdatedEntry } from "./rule-checks.ts";

type TargetStatus = Omit<
  RouteStatus,
  "Tasks" | "TLS" | "Certificate" | "Issuance" | "Traffic" | "State" | "Problems"
>;

export function describeTarget(
  route: ResolvedRoute,
  settings: HttpSettings,
  isHttps: boolean,
): TargetStatus {
  const { host, path, target, service } = route;
  const isTcp = target.kind === "service" && target.tcp !== undefined;
  const [scheme, port, usual] = isTcp
    ? ["tls", settings.httpsPort, null]
    : isHttps
      ? ["https", settings.httpsPort, 443]
      : ["http", settings.httpPort, 80];
  return {
    Route: formatRoute(route),
    Host: host,
    URL: `${scheme}://${host}${port === usual ? "" : `:${port}`}${path}`,
    ServiceID: service?.id ?? "",
    Service: service?.spec.name ?? "",
    Stack: service === null ? "" : getOwner(service),
    Port: target.kind === "service" ? target.port : null,
    Redirect: target.kind === "redirect" ? target.host : "",
    BuiltIn: target.kind === "built-in" ? target.name : "",
    Restrictions: target.kind === "service" && service !== null ? listRestrictions(service) : [],
  };
}

const restrictions = [
  ["allow", shoalLabels.httpAllow],
  ["auth", shoalLabels.httpAuth],
  ["forward-auth", shoalLabels.httpForwardAuth],
  ["login", shoalLabels.httpLogin],
  ["rate-limit", shoalLabels.httpRateLimit],
] as const;

function listRestrictions({ spec }: Service): RouteStatus["Restrictions"] {
  if (findClosingLabel(spec) !== undefined) return ["closed"];
  return restrictions.flatMap(([word, label]) =>
    readLabel<unknown>(label, spec.labels) === null ? [] : word,
  );
}

/** Returns why the service's routes refuse all clients, or null. */
export function findClosure(view: View, service: Service): Problem | null {
  const { spec } = service;
  const closing = findClosingLabel(spec);
  if (closing !== undefined) {
    const Message = `the route refuses all requests, because ${describeIgnoredLabel(closing)}`;
    return { isFatal: true, Summary: "unknown restriction", Message };
  }
  const login = findLoginState(view, spec.labels);
  if (login?.site === null) {
    const Message = `the route refuses all requests, because of its label shoal.http.login: ${login.problem}`;
    return { isFatal: true, Summary: "no login", Message };
  }
  const passwords = findPasswords(view, spec.labels);
  if (typeof passwords === "string") {
    return { isFatal: true, Summary: "no passwords", Message: `no user can sign in: ${passwords}` };
  }
  const authService = findAuthService(view, spec, asServed);
  if (typeof authService === "string") {
    const Message = `the route refuses all requests, because of its label shoal.http.forward-auth: ${authService}`;
    return { isFatal: true, Summary: "no authentication service", Message };
  }
  return null;
}

export function findServiceProblem(
  view: View,
  service: Service,
  readyCount: number,
): Problem | null {
  const { spec } = service;
  const problem = findClosure(view, service) ?? findAuthProblem(view, service);
  if (problem !== null) return problem;
  if (readyCount > 0 || isAsleep(service)) {
    return findReleaseProblem(view, service) ?? findRuleProblem(view, service);
  }
  const Message = `service ${spec.name} has no ready task; see \`shoal service ps ${spec.name}\``;
  return { isFatal: true, isTransient: true, Summary: "no ready task", Message };
}

/** The other rules of the label still admit their visitors. */
function findRuleProblem(view: View, { spec }: Service): Problem | null {
  const problem = findLoginState(view, spec.labels)?.problem ?? null;
  if (problem === null) return null;
  const Message = `a rule of its label shoal.http.login admits nobody: ${problem}`;
  return { isFatal: false, Summary: "unusable login rule", Message };
}

function findReleaseProblem(view: View, { spec }: Service): Problem | null {
  const outdated = readSiteRules(spec.labels) === null ? undefined : findOutdatedEntry(view);
  if (outdated === undefined) return null;
  const Message = `entry node ${outdated} refuses the route's requests, because its release cannot apply the shoal.http.* labels; upgrade it`;
  return { isFatal: false, Summary: "entry node too old", Message };
}

/** The service that is asked raises the alert. */
function findAuthProblem(view: View, { spec }: Service): Problem | null {
  const asked = findAuthService(view, spec, asServed);
  if (asked === null || typeof asked === "string" || isAsleep(asked)) return null;
  const isDown = ![...view.table("tasks").by("service", asked.id)].some((task) =>
    isReadyTask(task, view),
  );
  if (!isDown && (asked.failingRoutes ?? []).length === 0) return null;
  const { name } = asked.spec;
  const trouble = isDown ? "has no ready task" : "answers with server errors";
  const Message = `service ${name}, which decides who may use the route, ${trouble}; see \`shoal service explain ${name}\``;
  return { isFatal: isDown, isTransient: true, Summary: "authentication failing", Message };
}
