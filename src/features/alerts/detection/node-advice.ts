/** Advises on a node that is absent. Each command that it quotes is safe to run at that moment. */
import {
  allData,
  command,
  getText,
  joinAdvice,
  type Message,
  mapText,
  say,
} from "../../../lib/advice.ts";
import { unmanagedVolumes } from "../../../manager/common/task-volumes.ts";
import type { Node } from "../../../model/node.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import { unavailableReason } from "../../volumes/control/status.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";

/** The room for the commands that recover volumes. It keeps the alert within a chat message. */
const recoveryLengthMax = 700;

/** Returns the managed volumes whose valid copy is on the node. */
export function listHeldVolumes({ id }: Node, view: View): readonly ManagedVolume[] {
  return [...view.table("volumes").by("node", id)]
    .filter(({ nodeId, keptFrom }) => nodeId === id && keptFrom === undefined)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

export function adviseOnAbsence(node: Node, view: View): Message {
  const name = hostnameOf(node);
  if (node.state === "ready") {
    return say`Run ${command("doctor")} on ${name}, and check that it reaches the other managers.`;
  }
  const start = node.manager ? "Start the manager again, or unlock it." : "Start the node again.";
  // Until the node counts as down, it can be neither replaced nor removed.
  if (node.state !== "down") return start;
  const demotion = say`${command("node demote", name)} and promote another node`;
  const volumes = listHeldVolumes(node, view);
  if (volumes.length > 0) {
    // Other volumes of the node may have been recovered with a loss by now.
    const named =
      volumes.length === 1 ? `volume ${volumes[0]?.name}` : "the volumes that it still has";
    return joinAdvice(
      [
        `${start} No write to ${named} is lost then. Do not remove the node before its volumes are recovered.`,
        ...adviseOnVolumes(volumes, view),
        say`Afterward, ${command("alert explain", name)} shows the next step.`,
      ],
      " ",
    );
  }
  if (node.manager) return say`${start} If it is gone for good, run ${demotion}.`;
  const hasData = hasOrdinaryVolumes(node, view);
  const removal = command("node rm", name, hasData ? { loses: allData } : {});
  const loss = hasData
    ? " Tasks that wait for its ordinary volumes then start without their data."
    : "";
  return say`${start} If it is gone for good, run ${removal}.${loss}`;
}

function adviseOnVolumes(volumes: readonly ManagedVolume[], view: View): readonly Message[] {
  const sentences: Message[] = [];
  let room = recoveryLengthMax;
  for (const volume of volumes) {
    // The description of a transfer offers to abort it, which would undo the recovery.
    const text =
      volume.transfer === null
        ? unavailableReason(volume, view)
        : `volume ${volume.name} is being transferred`;
    if (text === null) continue;
    room -= getText(text).length;
    if (room < 0 && sentences.length > 0) {
      return [...sentences, say`${command("volume ls")} shows how to recover its other volumes.`];
    }
    sentences.push(
      mapText(text, (clause) => `${clause.charAt(0).toUpperCase()}${clause.slice(1)}.`),
    );
  }
  return sentences;
}

function hasOrdinaryVolumes({ id }: Node, view: View): boolean {
  return [...view.table("tasks").by("node", id)].some(({ serviceId, slot, status }) => {
    const service = view.table("services").get(serviceId);
    if (service === undefined || slot === 0 || isTerminal(status.state)) return false;
    return unmanagedVolumes(service, slot, view).length > 0;
  });
}
