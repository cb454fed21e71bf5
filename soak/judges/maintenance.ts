/** Judges the promise that maintenance takes at most one node at a time. */
import { BrokenPromise } from "../promises.ts";

/** `ordered` are the nodes that have run their reboot command, and `absent` those that are not ready. */
export function checkOneAtATime(ordered: readonly string[], absent: readonly string[]): void {
  const away = new Set([...ordered, ...absent]);
  if (ordered.length === 0 || away.size === 1) return;
  const details = `rebooting: ${ordered.join(", ")}; not ready: ${absent.join(", ")}`;
  throw new BrokenPromise("maintenance", "a node is rebooted while another one is away", details);
}
