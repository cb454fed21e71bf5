/** The error for a login that is refused. */
import { AccessDenied } from "../../access/model/user.ts";
import type { Identity } from "./identity.ts";

export class LoginRefusal extends AccessDenied {
  /** Null unless the issuer's signature has been verified. */
  readonly identity: Identity | null;

  constructor(missing: string, reason: string, identity: Identity | null = null) {
    super("unauthorized", missing, `login refused: ${reason}`);
    this.identity = identity;
  }
}
