/** The backend contracts for users, quotas, the audit log and the access check. */

import type { AuditEntry, AuditPage, AuditQuery } from "../features/access/model/audit.ts";
import type { Quota, QuotaLimits, QuotaUsage } from "../features/access/model/quota.ts";
import type { Role, User, UserSpec } from "../features/access/model/user.ts";
import type { Admission } from "../features/login/model/login.ts";
import type { InstantMs } from "../lib/clock.ts";
import type { RegistryLogin, RegistryLoginSpec } from "../model/registry-login.ts";
import type { Stored } from "../model/stored.ts";
import type { Principal, UserCredential } from "./requests.ts";

export interface CertificateRequest {
  readonly lifetimeMs: number;
  /** A certificate signing request in PEM format. If null, the manager generates the key. */
  readonly csrPem: string | null;
  /** The DNS name or IP address under which the user reaches the manager, if not its own address. */
  readonly host: string | null;
}
export interface IssuedCertificate {
  /** The address of this manager's listener for users, as `host:port`. */
  readonly address: string;
  /** The file for `docker context import`. It contains the only copy of a generated key. */
  readonly contextArchive: Uint8Array;
  readonly serial: string;
  readonly expiresAt: InstantMs;
}
export interface Revocation {
  readonly serials: readonly string[];
  /** The consequences for the services whose tasks act as the user. */
  readonly warnings: readonly string[];
}
export interface AuthorityStatus {
  readonly certificatePem: string;
  /** Null unless a rotation is in progress. */
  readonly nextCertificatePem: string | null;
  /** The valid certificates that the end of the rotation would revoke. */
  readonly oldCertificates: readonly {
    readonly userName: string;
    readonly role: Role;
    readonly serial: string;
    readonly expiresAt: InstantMs;
  }[];
}
export interface UserBackend {
  list(): Promise<readonly User[]>;
  get(name: string): Promise<User>;
  /** Creates a user and returns its ID. */
  create(spec: UserSpec): Promise<string>;
  update(name: string, version: number, spec: UserSpec): Promise<void>;
  remove(name: string): Promise<void>;
  issueCertificate(name: string, request: CertificateRequest): Promise<IssuedCertificate>;
  /** Revokes one certificate, or all if `serial` is null. */
  revoke(name: string, serial: string | null): Promise<Revocation>;
  /** Returns the services whose label `shoal.api` names the user. */
  listServices(
    name: string,
  ): Promise<readonly { readonly name: string; readonly hasRights: boolean }[]>;
  /** Returns the valid logins of people and pipelines as this user. */
  listLogins(name: string): Promise<readonly (Admission & { readonly serial: string })[]>;
  inspectAuthority(): Promise<AuthorityStatus>;
  startRotation(): Promise<void>;
  /** Returns the valid certificates that it has revoked, which requires `isForced`. */
  finishRotation(isForced: boolean): Promise<AuthorityStatus["oldCertificates"]>;
}

export interface QuotaBackend {
  list(): Promise<readonly { readonly quota: Quota; readonly usage: QuotaUsage }[]>;
  /** Sets the given limits and keeps the others. Returns warnings. */
  set(stack: string, limits: Partial<QuotaLimits>): Promise<readonly string[]>;
  remove(stack: string): Promise<void>;
}

export interface RegistryLoginBackend {
  list(): Promise<readonly RegistryLogin[]>;
  /** Creates or replaces a login. Returns its normalized host. */
  set(
    spec: RegistryLoginSpec,
  ): Promise<{ readonly host: string; readonly warnings: readonly string[] }>;
  /** `stack` is an empty string for the login of the whole swarm. */
  remove(host: string, stack: string): Promise<void>;
  /**
   * Returns the logins with which the caller may resolve an image. Such a request names no stack, so
   * they are the logins of the caller's stacks, followed by the swarm's.
   */
  findForRegistry(domain: string): Promise<readonly RegistryLoginSpec[]>;
}

export interface AuditBackend {
  /** Appends an entry to this node's log. It never throws, so that a full disk stops no request. */
  write(entry: Omit<AuditEntry, "Node">): void;
  /** Reads this node's log, and the logs of the other managers unless `isLocal` is true. */
  read(query: AuditQuery, isLocal: boolean): Promise<AuditPage>;
}

/** A row that a request has written. Either side is null if the row did not exist. */
export interface RowChange {
  readonly table: string;
  readonly before: Stored | null;
  readonly after: Stored | null;
}

/** Receives the rows that one commit has changed, beginning with the one that it is about. */
export type OnCommit = (changes: readonly RowChange[]) => void;

/** The container of a task that a user may access. */
export interface TaskContainer {
  readonly containerId: string;
  readonly taskName: string;
  readonly stack: string;
}

export interface RegistryToken {
  readonly token: string;
  readonly expiresAt: InstantMs;
}

/** `B` is the backend's type. It is a parameter because the backend's module imports this one. */
export interface AccessBackend<B> {
  /**
   * Returns the user that the credential identifies, or throws AccessDenied. It first waits for all
   * committed changes, so that a revocation applies on every manager as soon as it is confirmed.
   */
  authenticate(credential: UserCredential): Promise<Principal>;
  /** Like `authenticate`, for a token from `issueRegistryToken` and the name of its user. */
  authenticateRegistryToken(name: string, token: string): Promise<Principal>;
  /** Returns a password for the built-in registry, or null if the principal has no certificate. */
  issueRegistryToken(principal: Principal): RegistryToken | null;
  /**
   * Calls `onChange` once if the principal's certificate becomes invalid or its rights change.
   * Returns a function that stops watching.
   */
  watch(principal: Principal, onChange: () => void): () => void;
  /**
   * Returns the parts of the backend that filter reads and check writes for `principal`. Null stands
   * for a caller with full access. Without `onCommit`, a principal's backend is read-only.
   */
  scope(principal: Principal | null, onCommit: OnCommit | null): Partial<B>;
  /** Returns the backend that shows this node's containers to a task with `shoal.api=discover`. */
  scopeLocalDiscovery(): Partial<B>;
  /**
   * Finds a container among the tasks that the user can see. If `isInteractive` is true, the user
   * must also be allowed to deploy the task's spec.
   */
  findTaskContainer(user: UserSpec, reference: string, isInteractive: boolean): TaskContainer;
  /** Returns the name and the stack of a swarm object or task container, for the audit log. */
  describe(kind: string, reference: string): { name: string; stack: string } | null;
}

/** The API path of the audit log. Managers also request it from each other. */
export const auditPath = "/shoal/v1/audit";
