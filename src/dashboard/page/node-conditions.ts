/** Renders the conditions of nodes. */
import { type ComponentChild, h } from "preact";
import { byName, plural } from "./format.ts";
import type { NodeRow } from "./overview.ts";

const listedNodesMax = 20;

export function conditionBadges({ conditions }: NodeRow): ComponentChild {
  return conditions.map(({ kind, isSevere, text }) => [
    " ",
    h("span", { class: `state ${isSevere ? "problem" : "notice"}`, title: text }, kind),
  ]);
}

/** Lists the conditions of the given nodes with their causes. */
export function conditionsPanel(nodes: readonly NodeRow[]): ComponentChild {
  const affected = nodes.filter(({ conditions }) => conditions.length > 0).sort(byName);
  if (affected.length === 0) return null;
  const isSevere = affected.some(({ conditions }) => conditions.some((item) => item.isSevere));
  const items = affected
    .slice(0, listedNodesMax)
    .flatMap(({ id, name, conditions }) =>
      conditions.map(({ kind, text }) =>
        h("li", { key: `${id}/${kind}` }, [
          h("a", { href: `#/nodes/${id}` }, name),
          h("span", null, text),
        ]),
      ),
    );
  const verb = affected.length === 1 ? "has" : "have";
  return h(
    "section",
    { class: `verdict attention ${isSevere ? "problem" : "notice"}`, key: "conditions" },
    [h("h2", null, `${plural(affected.length, "node")} ${verb} a condition`), h("ul", null, items)],
  );
}
