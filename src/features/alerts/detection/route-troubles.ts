/** Derives the trouble of a service whose routes keep answering with server errors, or are closed. */
import { say } from "../../../lib/advice.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { describeFailingRoute, hasRoute } from "../../http/control/failing-routes.ts";
import { findClosure } from "../../http/control/target-status.ts";
import { isExempt } from "./down-services.ts";
import type { Trouble } from "./trouble.ts";

export function findRouteTrouble(
  service: Service,
  view: View,
): Pick<Trouble, "rule" | "describe"> | null {
  const [route] = readRouting(service.spec.labels).routes;
  const closure = route && findClosure(view, service);
  if (closure) {
    const describe = () => ({
      summary: `Site ${formatRoute(route)} of service ${service.spec.name} refuses all requests`,
      cause: closure.Message,
    });
    return { rule: "HttpRouteFailing", describe };
  }
  const [first, ...others] = (service.failingRoutes ?? [])
    .filter(({ route, downServiceId }) => {
      // A service that is down has its own alert.
      const down = view.table("services").get(downServiceId ?? "");
      return hasRoute(service, route) && (down === undefined || isExempt(down, view));
    })
    .sort((a, b) => a.since - b.since);
  if (first === undefined) return null;
  const describe = () => {
    const { cause, remedy } = describeFailingRoute(view, service, first);
    const more = others.length > 0 ? `, and so do ${others.length} more of its routes` : "";
    return {
      summary: `Site ${first.route} of service ${service.spec.name} answers with server errors${more}`,
      cause,
      advice: say`Run ${remedy}.`,
    };
  };
  return { rule: "HttpRouteFailing", describe };
}
