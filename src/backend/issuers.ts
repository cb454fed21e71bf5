/** The backend contract for the issuers of ID tokens. */
import type { Issuer, IssuerSpec } from "../features/login/model/issuer.ts";

/** An issuer, and what its provider and its clients must know about the swarm. */
export interface IssuerStatus {
  readonly issuer: Pick<Issuer, "id" | "meta" | "spec" | "claimNames">;
  /** The users and the services that have a rule for it. */
  readonly users: readonly string[];
  readonly services: readonly string[];
  readonly audience: string;
  /** Null while the swarm has no user. */
  readonly caFingerprint: string | null;
  /** Null while the dashboard has no host name. */
  readonly redirectUri: string | null;
}

export interface IssuerBackend {
  list(): Promise<readonly IssuerStatus[]>;
  /** Contacts the provider, and returns the ID. Without scopes, it chooses those that the provider offers. */
  create(spec: IssuerSpec): Promise<string>;
  update(version: number, spec: IssuerSpec): Promise<void>;
  remove(name: string): Promise<void>;
}
