/** Renders the canaries of a stack's services, with the buttons that promote or abort them. */

import { type ComponentChild, h } from "preact";
import { actionControl } from "./advice.ts";
import { formatLatency } from "./chart-data.ts";
import type { Propose } from "./dialog.ts";
import { byName, plural, taskPhase } from "./format.ts";
import { healthCell } from "./health.ts";
import { hasRole } from "./identity.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import { proposeStackAbort, proposeStackPromotion } from "./stack-proposals.ts";
import type { ClusterState } from "./state.ts";
import { table } from "./table.ts";

interface Props {
  readonly name: string;
  readonly cluster: ClusterState;
  readonly overview: Overview;
  readonly propose: Propose;
}

export function canariesSection(props: Props, services: readonly ServiceRow[]): ComponentChild {
  const { name, propose } = props;
  const rows = services.toSorted(byName).flatMap((service) => toRow(service, props) ?? []);
  if (rows.length === 0) return null;
  const operations = services.flatMap(({ rolloutOperations }) => rolloutOperations);
  return h("section", { class: "canaries", "aria-label": "Canaries" }, [
    h("h2", null, "Canaries"),
    table(["Service", "State", "Canaries", "Image", ""], rows),
    h("p", { class: "controls rollout" }, [
      operations.includes("promote") &&
        h("button", { onClick: () => propose(proposeStackPromotion(name)) }, "Promote all"),
      operations.includes("abort") &&
        hasRole("deployer") &&
        h(
          "button",
          { class: "bad", onClick: () => propose(proposeStackAbort(name)) },
          "Abort the deployment",
        ),
    ]),
  ]);
}

function toRow(service: ServiceRow, { cluster, overview, propose }: Props) {
  const { id, name, image, canary, specVersion } = service;
  if (canary === null) return null;
  const running = (cluster.byService.get(id) ?? []).filter(
    (task) => task.specVersion === specVersion && taskPhase(task) === "running",
  );
  const notes = [
    `${running.length} running`,
    canary.requests > 0 && `${plural(canary.requests, "request")} answered`,
    canary.comparison,
    ...Object.values(overview.routes).map(
      ({ serviceId, name, meanMs }) =>
        serviceId === id &&
        meanMs &&
        `${name} takes ${formatLatency(meanMs.Canary)} on average, against ${formatLatency(meanMs.Stable)} with the other tasks`,
    ),
  ];
  return {
    key: id,
    cells: [
      h("a", { href: `#/services/${id}` }, name),
      healthCell(overview.health[id]),
      notes.filter(Boolean).join(", "),
      h("code", null, canary.stableImage === image ? image : `${canary.stableImage} → ${image}`),
      h("span", { class: "actions" }, [
        actionControl("promote", service, propose),
        actionControl("abort", service, propose),
      ]),
    ],
  };
}
