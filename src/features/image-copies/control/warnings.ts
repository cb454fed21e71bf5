/** Describes the images that have too few copies, for `docker info`, the alerts and `node rm`. */

import { command, getText, type Message, say } from "../../../lib/advice.ts";
import { type ImageShortage, listImageShortages } from "../../../manager/common/image-shortages.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import type { ImageCopies } from "../model/image-copies.ts";

/** The number of images that one sentence names, and of sentences in one warning. */
const namesMax = 5;
const sentencesMax = 3;

export const shortageAdvice: Message = say`The swarm keeps trying to make a second copy. Start the nodes that are down, and check their disks with ${command("node df")}. If no manager has an image, load it on one, or deploy its project again.`;

const copyingNote =
  "The swarm is making the second copies. Keep that node running until it has finished.";

/** Returns true if nothing is known that prevents the copies. */
function isCopying(view: View, shortages: readonly ImageShortage[]): boolean {
  return (
    shortages.every(({ row, nodeId }) => nodeId !== null && row.problem === null) &&
    [...view.table("nodes").all()].every(({ state }) => state !== "down")
  );
}

export function warnAboutShortages(view: View): readonly string[] {
  const shortages = listImageShortages(view);
  if (shortages.length === 0) return [];
  const advice = isCopying(view, shortages) ? copyingNote : getText(shortageAdvice);
  return [`WARNING: ${describeShortages(view, shortages)}.\n         ${advice}`];
}

/** The images of services come before those of earlier revisions. */
export function describeShortages(view: View, shortages: readonly ImageShortage[]): string {
  const sorted = shortages.toSorted((a, b) => Number(b.row.isCurrent) - Number(a.row.isCurrent));
  const groups = [
    ...Map.groupBy(
      sorted,
      ({ row, nodeId }) => `${row.isCurrent} ${nodeId ?? row.nodeIds}`,
    ).values(),
  ];
  const rest = groups.slice(sentencesMax).flat().length;
  return [
    ...groups.slice(0, sentencesMax).map((group) => describeGroup(view, group)),
    ...(rest > 0 ? [`Further images that lack a copy: ${rest}`] : []),
  ].join(". ");
}

/** Names the images that no other node that is up has. */
export function warnAboutOnlyCopies({ id }: Node, view: View): readonly string[] {
  const isOther = (nodeId: string) =>
    nodeId !== id && (view.table("nodes").get(nodeId)?.state ?? "down") !== "down";
  const rows = [...view.table("imageCopies").all()].filter(
    ({ nodeIds }) => nodeIds.includes(id) && !nodeIds.some(isOther),
  );
  if (rows.length === 0) return [];
  return [
    `Node ${nodeName(view, id)} has the only available copy of these images, which no registry has: ${listNames(rows)}. If it leaves the swarm before they are copied, you must load or build them again.`,
  ];
}

function describeGroup(view: View, group: readonly ImageShortage[]): string {
  const rows = group.map(({ row }) => row);
  const [{ row, nodeId }] = group as readonly [ImageShortage];
  const absent = row.nodeIds.filter((id) => view.table("nodes").get(id) !== undefined);
  const subject =
    nodeId !== null
      ? `Only node ${nodeName(view, nodeId)} has`
      : absent.length === 0
        ? "No node has"
        : `Only nodes that are down (${absent.map((id) => nodeName(view, id)).join(", ")}) have`;
  const problem = nodeId === null ? null : rows.find(({ problem }) => problem)?.problem;
  const users = row.isCurrent ? "services" : "earlier revisions";
  return `${subject} these images of ${users}, which no registry has: ${listNames(rows)}${problem ? ` (${problem})` : ""}`;
}

function listNames(rows: readonly ImageCopies[]): string {
  const names = rows.slice(0, namesMax).map(({ id }) => id.replace(/(sha256:\w{12})\w+$/, "$1"));
  return `${names.join(", ")}${rows.length > namesMax ? ` and ${rows.length - namesMax} more` : ""}`;
}
