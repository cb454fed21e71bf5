/** A VolumeHost for agents that are never assigned a managed volume. */
import type { VolumeHost } from "../../features/volumes/node/volume-host.ts";

const refuse = () => Promise.reject(new Error("this node has no managed volumes"));

export const noVolumes: VolumeHost = {
  inventory: async () => ({ hasCopies: false, unregistered: [] }),
  onChange: () => () => {},
  probe: async () => ({ result: "none" }),
  hold: refuse,
  verify: refuse,
  measure: refuse,
  receive: refuse,
  updateStandby: refuse,
  setAside: refuse,
  cleanUp: async () => {},
};
