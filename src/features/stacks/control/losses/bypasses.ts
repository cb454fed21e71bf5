/** Finds the new ways around a restriction that itself stays in place. */

import type { Steps } from "../../../../lib/steps.ts";
import { formatRoute, readRouting } from "../../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import type { Service } from "../../../../model/service.ts";
import { getStack } from "../../../access/model/user.ts";
import type { LossJson } from "../../model/loss.ts";
import { advise, createLoss, type StackChange } from "./change.ts";
import { covers, listRestrictions } from "./protections.ts";

export function* findBypasses(change: StackChange): Steps<readonly LossJson[]> {
  const stack = getStack(change.remaining[0]?.spec.labels ?? {});
  const earlier = [...change.view.table("services").by("stack", stack ?? "")];
  if (!earlier.some((service) => listRouteRestrictions(service).length > 0)) return [];
  const routes = earlier
    .flatMap((service) =>
      readRouting(service.spec.labels).routes.map((route) => ({ route, service })),
    )
    // The proxy prefers a full name to a wildcard, and then the longest path.
    .sort(
      (a, b) =>
        Number(a.route.host.startsWith("*")) - Number(b.route.host.startsWith("*")) ||
        b.route.path.length - a.route.path.length,
    );
  const losses: LossJson[] = [];
  for (const service of change.remaining) {
    const kept = listRouteRestrictions(service);
    for (const route of readRouting(service.spec.labels).routes) {
      const old = routes.find((one) => covers(route)(one.route));
      yield;
      // The comparison of the two services covers a route that only changes its labels or its service.
      if (
        old === undefined ||
        old.service.id === service.id ||
        formatRoute(old.route) === formatRoute(route)
      )
        continue;
      const lost = listRouteRestrictions(old.service).filter((key) => !kept.includes(key));
      if (lost.length === 0 || isPublic(old.service, route.path)) continue;
      const message = `it takes ${formatRoute(route)} from service ${old.service.spec.name} without the label ${lost.join(" and ")}, which ends that restriction there`;
      const advice = advise(
        change,
        service,
        "to keep the restriction, give this service the label too",
      );
      losses.push(
        createLoss("restriction", service.spec.name, formatRoute(route), message, advice),
      );
    }
  }
  for (const { before, successors } of change.services) {
    if (listRouteRestrictions(before).length === 0 || listOpenPorts(before).length > 0) continue;
    for (const after of successors) {
      const ports = listOpenPorts(after).join(", ");
      if (ports === "") continue;
      const message = `it publishes its port ${ports}, which serves the site without its restrictions`;
      const advice = advise(
        change,
        before,
        "to keep them, remove the port, which the routes do not need",
      );
      losses.push(createLoss("restriction", after.spec.name, `port:${ports}`, message, advice));
    }
    yield;
  }
  return losses;
}

function listRouteRestrictions({ spec }: Service): readonly string[] {
  return listRestrictions(spec.labels).flatMap(({ key, restricts }) =>
    restricts === "routes" ? key : [],
  );
}

function isPublic({ spec }: Service, path: string): boolean {
  return (
    readLabel(shoalLabels.httpPublic, spec.labels)?.some((one) =>
      `${path}/`.startsWith(`${one}/`),
    ) === true
  );
}

/** Returns the ports of the routes that are also published. */
function listOpenPorts({ spec }: Service): readonly number[] {
  return readRouting(spec.labels).ports.filter((port) =>
    spec.ports.some(({ target, protocol }) => target === port && protocol === "tcp"),
  );
}
