/** Refuses headers, redirects and other rules of a site that the proxies could not apply. */
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { featureLevels, isBelowLevel } from "../../../model/feature-level.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { measureRuleTexts, readSiteRules, ruleTextsLengthMax } from "../model/site-rules.ts";
import { findObstacle, listSelectedNodes } from "./entry-nodes.ts";
import { refuse } from "./refusal.ts";

export function checkSiteRules(view: View, spec: ServiceSpec, current: Service | null): void {
  const rules = readSiteRules(spec.labels);
  const before = current?.spec.labels ?? {};
  if (rules === null || isDeepEqual(rules, readSiteRules(before))) return;
  const outdated = findOutdatedEntry(view);
  if (outdated !== undefined) {
    throw refuse(
      spec,
      `entry node ${outdated} runs an earlier release, which cannot apply its shoal.http.* labels; upgrade it first`,
    );
  }
  const growth = measureRuleTexts(spec.labels) - measureRuleTexts(before);
  if (growth <= 0) return;
  let total = growth;
  for (const service of view.table("services").by("routed", "yes")) {
    total += measureRuleTexts(service.spec.labels);
  }
  if (total <= ruleTextsLengthMax) return;
  throw refuse(
    spec,
    `the headers, redirects and pages of all services would have ${total} characters, and the limit is ${ruleTextsLengthMax}; shorten them`,
  );
}

/** Returns the name of an entry node that refuses all requests to a service with rules. */
export function findOutdatedEntry(view: View): string | undefined {
  return listSelectedNodes(view).find(
    (node) =>
      node.state !== "down" &&
      isBelowLevel(node, featureLevels.frontDoor) &&
      findObstacle(view, node) === null,
  )?.description?.hostname;
}
