/** The registry's view of the swarm's users, who may use only some repositories. */
import type { IncomingMessage, ServerResponse } from "node:http";

export interface RegistryUser {
  mayRead(repository: string): boolean;
  /** Rejects with a ShoalError unless the user may send the request to the repository. */
  admit(repository: string): Promise<void>;
  /** Returns the request's body, which fails if it does not fit on the disk. */
  limitUpload(bytes: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>;
}

export interface RegistryUsers {
  /**
   * Returns null unless the request has the token of a user. Rejects with ShoalError("unauthorized")
   * if that token is not valid.
   */
  authenticate(request: IncomingMessage, response: ServerResponse): Promise<RegistryUser | null>;
}

/** Returns the user name and the password of a Basic Authorization header, or empty strings. */
export function readBasicAuthorization(header: string | undefined): readonly [string, string] {
  const [, encoded = ""] = /^basic +(\S+)$/i.exec(header ?? "") ?? [];
  const [, user = "", password = ""] =
    /^([^:]*):(.*)$/s.exec(Buffer.from(encoded, "base64").toString("utf8")) ?? [];
  return [user, password];
}
