/** The backend for alerts, their receivers and silences. */
import type { ReceiverSpec } from "../features/alerts/model/alert.ts";
import type {
  AlertList,
  OutageJson,
  ReceiverCreated,
  ReceiverJson,
  SilenceJson,
  SilenceRequest,
} from "../features/alerts/model/status.ts";

export interface AlertBackend {
  /** Lists the alerts that the caller may see. It also answers while the swarm has no leader. */
  list(includesResolved: boolean): Promise<AlertList>;
  /** Returns what this manager knows of a loss of the quorum. Other managers ask for it. */
  outage(): Promise<OutageJson>;
  receivers(): Promise<readonly ReceiverJson[]>;
  addReceiver(spec: ReceiverSpec): Promise<ReceiverCreated>;
  removeReceiver(reference: string): Promise<void>;
  /** Sends a message from this manager, and throws unless the receiver accepts it. */
  testReceiver(reference: string): Promise<void>;
  silences(): Promise<readonly SilenceJson[]>;
  addSilence(request: SilenceRequest): Promise<SilenceJson>;
  removeSilence(reference: string): Promise<void>;
}
