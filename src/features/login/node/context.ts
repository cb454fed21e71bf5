/** What the handlers of logins share: the store, the providers, the audit log and the limit on failures. */
import { createHash } from "node:crypto";
import type { AuditBackend } from "../../../backend/access.ts";
import type { SwarmAccess } from "../../../daemon/common/store-access.ts";
import type { Log } from "../../../lib/log.ts";
import type { View } from "../../../store/types.ts";
import type { UserListener } from "../../access/node/user-listener.ts";
import type { LoadProviders } from "../backend/providers.ts";

export interface LoginContext extends Pick<SwarmAccess, "clock" | "view" | "change"> {
  /** Returns this manager's own rows. Strangers must not cause traffic between the managers. */
  readonly localView: () => View;
  readonly providers: LoadProviders;
  readonly listener: Pick<UserListener, "requireAddress">;
  readonly audit: Pick<AuditBackend, "write">;
  readonly log: Log;
}

/** Returns the ID of the row that records the use of a token, a key or a code. */
export function toLoginId(...parts: readonly string[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}
