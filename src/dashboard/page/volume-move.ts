/** The form that moves a volume. It offers the nodes that the managers would accept. */
import { type ComponentChild, h } from "preact";
import type {
  ManagedVolumeJson,
  MoveTargetJson,
} from "../../features/volumes/model/volume-types.ts";
import type { Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { byName } from "./format.ts";
import { field, onSubmit, selectInput } from "./forms.ts";
import { loader } from "./loader.ts";
import { proposeMove, volumeApiPath } from "./volume-proposals.ts";

const refreshIntervalMs = 15_000;

export function moveSection(volume: ManagedVolumeJson, propose: Propose): ComponentChild {
  if (volume.State !== "ready" || volume.Transfer !== null) return null;
  return loader(`move-${volume.NodeID}`, {
    load: () => apiRequest<MoveTargetJson[]>("GET", `${volumeApiPath(volume.Name)}/move`),
    intervalMs: refreshIntervalMs,
    isQuiet: true,
    render: (targets) => moveForm(volume, targets, propose),
  });
}

function moveForm(
  volume: ManagedVolumeJson,
  targets: readonly MoveTargetJson[],
  propose: Propose,
): ComponentChild {
  const nodes = targets
    .map(({ NodeID, Node, Problem }) => ({ id: NodeID, name: Node, problem: Problem }))
    .sort(byName);
  const suitable = nodes.filter(({ problem }) => problem === null);
  const excluded = nodes.filter(({ problem }) => problem !== null);
  const options = suitable.map(({ id, name }) => [id, name] as const);
  const submit = onSubmit(({ target }) => {
    const node = suitable.find(({ id }) => id === target);
    if (node !== undefined) propose(proposeMove(volume, node));
  });
  return [
    suitable.length > 0 &&
      h("form", { class: "fields", onSubmit: submit }, [
        field("Move to node", selectInput("target", options)),
        h("button", null, "Move"),
      ]),
    excluded.length > 0 &&
      h("details", null, [
        h("summary", null, `Nodes to which the volume cannot move (${excluded.length})`),
        h(
          "ul",
          null,
          excluded.map(({ name, problem }) => h("li", null, `${name}: ${problem}`)),
        ),
      ]),
  ];
}
