/** Describes what becomes of the managed volumes of a node that leaves its swarm. */
import type { Volume } from "../../../model/volume.ts";

/** `volumes` are the node's volumes before it left. */
export function warnAboutReleasedVolumes(volumes: readonly Volume[]): readonly string[] {
  const names = volumes
    .filter(({ copyId }) => typeof copyId === "string")
    .map(({ name }) => name)
    .sort();
  if (names.length === 0) return [];
  return [
    `The data of these managed volumes stays on this node: ${names.join(", ")}. ` +
      "Unless the swarm has recovered them elsewhere, their tasks wait until you do that, or join this node again and adopt them.",
  ];
}
