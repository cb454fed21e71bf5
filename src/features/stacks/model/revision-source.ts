/** Who made a change to a service or a stack, and why. */

import { formatUser, type Identity, writeIdentity } from "../../login/model/identity.ts";

export interface Author {
  readonly user: string;
  /** The person or the pipeline that had logged in as the user. */
  readonly identity?: Identity;
}

export function describeAuthor({ user, identity }: Author): string {
  return formatUser(user, identity && writeIdentity(identity));
}

/** The origin of a change. */
export interface RevisionSource extends Author {
  readonly message: string;
  /** The revision that the change restores, if it is a rollback to one. */
  readonly rollbackTo: number | null;
}
