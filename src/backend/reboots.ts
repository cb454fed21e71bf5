/** The reboots of nodes that the swarm manages. */
import type { RebootJson, RebootStatusJson } from "../features/maintenance/model/status.ts";

export interface RebootBackend {
  status(): Promise<RebootStatusJson>;
  /** Returns warnings. An empty text or `off` removes the window. */
  setWindow(text: string): Promise<readonly string[]>;
  /** Throws `conflict` with the reason if the node cannot be rebooted now. */
  begin(reference: string, isForced: boolean, signal: AbortSignal): Promise<RebootJson>;
  /** Returns the reboot that held the lock. */
  abort(): Promise<RebootJson>;
}
