/** The rows of a swarm with the ready volume `shop_db` on n1, for tests of single decisions. */
import { currentLevel } from "../../../../model/feature-level.ts";
import type { Node } from "../../../../model/node.ts";
import { aCluster, aDescription, aNode, instant } from "../../../../model/testing/rows.ts";
import { insertRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import type { Action, Store } from "../../../../store/types.ts";
import { controlFeatures } from "../../../control-features.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";
import { newTransfer } from "../transfers.ts";

export interface VolumeRows {
  /** Null leaves out the volume. */
  readonly volume?: Partial<ManagedVolume> | null;
  readonly nodes?: Readonly<Record<string, Partial<Node>>>;
  readonly others?: readonly Action[];
}

export const moveToN2: ManagedVolume["transfer"] = newTransfer(
  { id: "move", kind: "move", nodeId: "n2", copyId: "next" },
  [],
);

export function insertVolume(fields: Partial<ManagedVolume> = {}): Action {
  const location = { state: "ready", nodeId: "n1", nodeName: "n1", copyId: "valid" } as const;
  const row = { id: "v", name: "shop_db", stack: "shop", labels: {}, ...location, ...fields };
  return insertRow("volumes", newManagedVolume(row));
}

/** Inserts a node's list, which has an ordinary volume named `shop_db`. */
export function insertNamesake(nodeId: string, stack = "shop"): Action {
  const volumes = [{ name: "shop_db", stack }];
  return insertRow("nodeVolumes", { id: nodeId, volumes, isTruncated: false });
}

export function createVolumeRows({ volume = {}, nodes = {}, others = [] }: VolumeRows = {}): Store {
  const insertNode = (id: string) => {
    const description = aDescription({ hostname: id, featureLevel: currentLevel });
    return insertRow("nodes", aNode(id, { description, ...nodes[id] }));
  };
  const group = [
    insertRow("clusters", aCluster()),
    ...["n1", "n2", "n3"].map(insertNode),
    ...(volume === null ? [] : [insertVolume(volume)]),
    ...others,
  ];
  const store = createStore(controlFeatures);
  store.apply(1, { proposalId: "rows", at: instant(0), groups: [group] });
  return store;
}
