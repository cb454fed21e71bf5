/** An alert as the API lists it. */
import type { AlertJson } from "./status.ts";

export interface ListedAlertJson extends AlertJson {
  /** The routes of the service, if the alert is about its failing routes. */
  readonly Sites?: readonly string[];
}
