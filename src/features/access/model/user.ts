/** Users of the API: their roles, the stacks that they work on, and their client certificates. */
import { type Advice, command, type Message, named, say, withCode } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { AuthorityKeys, UserAuthority } from "../../../model/cluster.ts";
import type { Labels, Stored } from "../../../model/stored.ts";
import { parseHostName } from "../../http/model/label-parsers.ts";

/** The roles in ascending order. Each role includes the rights of the roles before it. */
export const roles = ["viewer", "operator", "deployer", "admin"] as const;
export type Role = (typeof roles)[number];

/** The label that assigns an object to a stack. Objects without it belong to the admins. */
export const stackLabel = "com.docker.stack.namespace";

/**
 * `backup` names a secret that may be the destination of backups, without being readable. `copy`
 * names a volume that may be the source in `shoal.volume.from`, without being visible.
 */
export const sharedKinds = ["network", "secret", "config", "volume", "backup", "copy"] as const;
export type SharedKind = (typeof sharedKinds)[number];

/** The grants that have no argument. */
export const simpleGrants = [
  "build",
  "devices",
  "discover",
  "host-network",
  "managers",
  "priority",
  "unconfined",
  "volume-options",
] as const;
/** A right that lets a deployer's services reach the node or affect other stacks. */
export type Grant =
  (typeof simpleGrants)[number] | `bind:${string}` | `capability:${string}` | `domain:${string}`;

export interface PortRange {
  readonly from: number;
  readonly to: number;
}
export interface UserSpec {
  readonly name: string;
  readonly role: Role;
  /** Stack names. A name that ends in `*` matches every stack with that prefix. */
  readonly stacks: readonly string[];
  /** Objects outside those stacks that the user's services may use, as `KIND:NAME`. */
  readonly shares: readonly string[];
  /** The ports that the user's services may publish. */
  readonly ports: readonly PortRange[];
  readonly grants: readonly string[];
  /** The rules by which people and pipelines log in as the user. In an update, absent means unchanged. */
  readonly trust?: readonly string[];
}
export interface UserCertificate {
  /** The serial number, in hexadecimal. */
  readonly serial: string;
  /** The SHA-256 of the certificate, in hexadecimal. Only this exact certificate is accepted. */
  readonly fingerprint: string;
  readonly expiresAt: InstantMs;
  /** The generation of the authority that signed it. Absent means 0. */
  readonly generation?: number;
}
export interface User extends Stored {
  readonly spec: UserSpec;
  /** The certificates that have been issued and not revoked. */
  readonly certificates: readonly UserCertificate[];
  /**
   * The random ID that a service must have recorded for its tasks to act as this user. A revocation
   * replaces it. Users of earlier releases have none until then.
   */
  readonly delegationId?: string;
  /** The entries of `spec.stacks` that were added after the user's creation. */
  readonly addedStacks?: readonly { readonly name: string; readonly addedAt: InstantMs }[];
  /** The row's version before a rule was last added, or before its logins were revoked. */
  readonly ruleVersions?: readonly { readonly rule: string; readonly version: number }[];
}

/** Returns the authorities whose certificates are accepted, with the current one first. */
export function listTrustedAuthorities(authority: UserAuthority): readonly AuthorityKeys[] {
  return authority.next === undefined ? [authority] : [authority, authority.next];
}

/** The port on which managers accept users, unless their daemon sets another. */
export const defaultUserPort = 2378;
export const certificateLifetimeMsDefault: number = 12 * 3_600_000;
export const certificateLifetimeMsMax: number = 90 * 24 * 3_600_000;
/** @limit Services and the swarm: Unexpired certificates of a user. */
export const userCertificatesMax = 100;
/**
 * @limit Services and the swarm: Stacks, shares, port ranges, grants or login rules of a user.
 *
 * The maximum number of entries in each list of a user's spec, and of the authority's hosts.
 */
export const userListEntriesMax = 100;

/** A refusal because the user lacks a right. */
export class AccessDenied extends ShoalError {
  /** The missing right, for the audit log. It contains no value from the request. */
  readonly missing: string;

  constructor(code: "unauthorized" | "forbidden" | "not-found", missing: string, message: Message) {
    super(code, message);
    this.missing = missing;
  }
}

/** Creates the error for a forbidden request. `attempt` continues "user NAME may not". */
export function deny({ name }: UserSpec, missing: string, attempt: Message): AccessDenied {
  return new AccessDenied(
    "forbidden",
    missing,
    say`permission denied: user ${named("user", name)} may not ${attempt}`,
  );
}

/** A right that an admin can add to a user. */
export type Addition =
  | { readonly grant: Grant }
  | { readonly port: number }
  | { readonly kind: SharedKind; readonly name: string };

/** A refusal that one more grant, port or share would prevent. */
export class AdditionNeeded extends AccessDenied {
  readonly addition: Addition;
  /** It continues "user NAME may not". */
  readonly attempt: string;

  constructor({ missing, advice }: AccessDenied, addition: Addition, attempt: string) {
    super("forbidden", missing, withCode("missing-grants", advice));
    this.addition = addition;
    this.attempt = attempt;
  }
}

/** Returns the command that gives a user these rights. */
export function adviseAdditions(
  { name }: Pick<UserSpec, "name">,
  additions: readonly Addition[],
): Advice {
  const rest = additions.flatMap((addition) => {
    if ("grant" in addition) return ["--grant-add", addition.grant];
    if ("port" in addition) return ["--ports-add", String(addition.port)];
    return ["--share-add", `${addition.kind}:${addition.name}`];
  });
  const advice = command("user update", name, { rest });
  // Scripts for earlier releases, which have no actions, find the command by its backticks.
  return { ...advice, text: `\`${advice.text.slice(1, -1)}\`` };
}

/** Creates the error for a request that needs a grant, with the command that adds it. */
export function denyGrant(user: UserSpec, grant: Grant, attempt: string): AccessDenied {
  const refusal = deny(
    user,
    `grant ${grant.split(":")[0]}`,
    say`${attempt}: this requires the grant ${grant}, which an admin can add with ${adviseAdditions(user, [{ grant }])}`,
  );
  return new AdditionNeeded(refusal, { grant }, attempt);
}

/** An admin has every grant. */
export function hasGrant(user: UserSpec, grant: Grant): boolean {
  return user.role === "admin" || user.grants.includes(grant);
}

/**
 * Creates the error for an object that the user cannot see. The client receives the same response
 * whether or not it exists, but only the request for an existing object is audited as a refusal.
 */
export function notFoundError(
  user: UserSpec,
  message: string,
  exists: boolean,
  advice?: string,
): ShoalError {
  const text = `${message} in the stacks of user ${user.name} (${formatStacks(user)})${advice === undefined ? "" : `; ${advice}`}`;
  return exists ? new AccessDenied("not-found", "stack", text) : failure("not-found", text);
}

export function hasRole({ role }: Pick<UserSpec, "role">, required: Role): boolean {
  return roles.indexOf(role) >= roles.indexOf(required);
}

/** Throws AccessDenied unless the user has at least the role `required`. */
export function requireRole(user: UserSpec, required: Role, attempt: string): void {
  if (hasRole(user, required)) return;
  throw deny(
    user,
    `role ${required}`,
    `${attempt}: this requires the role ${required}, and the user's role is ${user.role}`,
  );
}

export function getStack(labels: Labels): string | undefined {
  return labels[stackLabel];
}

/**
 * Returns whether the stack is one of the user's. A name with an underscore never is, because the
 * names of the objects of `shop_x` would also be valid names in `shop`.
 */
export function ownsStack(
  { stacks }: Pick<UserSpec, "stacks">,
  stack: string | undefined,
): boolean {
  if (stack === undefined || stack === "" || stack.includes("_")) return false;
  return stacks.some((pattern) =>
    pattern.endsWith("*") ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern,
  );
}

/** Returns the user's entries with a `*` that cover the stack, the narrowest first. */
export function listPatterns(
  { stacks }: Pick<UserSpec, "stacks">,
  stack: string,
): readonly string[] {
  return stacks
    .filter((entry) => entry.endsWith("*") && ownsStack({ stacks: [entry] }, stack))
    .sort((a, b) => b.length - a.length);
}

export function isShared({ shares }: UserSpec, kind: SharedKind, name: string): boolean {
  return shares.includes(`${kind}:${name}`);
}

/** Returns the advice for an object outside the user's stacks. It must not depend on the object's existence. */
export function describeSharing(
  user: Pick<UserSpec, "name">,
  kind: SharedKind,
  name: string,
): string {
  return `an admin can share it with ${adviseAdditions(user, [{ kind, name }]).text}`;
}

/** Lists the user's stacks for an error message. */
export function formatStacks({ stacks }: UserSpec): string {
  return stacks.length === 0 ? "none" : stacks.join(", ");
}

export function formatPortRange({ from, to }: PortRange): string {
  return from === to ? String(from) : `${from}-${to}`;
}

/** Parses `8080` or `8000-8099`. Throws ShoalError("invalid"). */
export function parsePortRange(text: string): PortRange {
  const [, first, last = first] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? [];
  const range = { from: Number(first), to: Number(last) };
  if (range.from >= 1 && range.from <= range.to && range.to <= 65_535) return range;
  throw invalid("port range", text, "expected PORT or FIRST-LAST, between 1 and 65535");
}

/** Throws ShoalError("invalid") for an unknown role. */
export function parseRole(text: string): Role {
  const role = roles.find((candidate) => candidate === text);
  if (role !== undefined) return role;
  throw invalid("role", text, `expected one of ${roles.join(", ")}`);
}

/** Returns a capability in the form `NET_ADMIN`. */
export function normalizeCapability(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, "");
}

/** Throws ShoalError("invalid") for the first validation error. */
export function validateUserSpec({ name, role, stacks, shares, ports, grants }: UserSpec): void {
  if (!/^[a-z0-9][a-z0-9_.@-]{0,63}$/.test(name)) {
    const expected = "1 to 64 lowercase letters, digits or _.@-, starting with a letter or digit";
    throw invalid("user name", name, `expected ${expected}`);
  }
  const lists = [stacks, shares, ports, grants];
  if (lists.some((list) => list.length > userListEntriesMax)) {
    throw failure(
      "invalid",
      `user ${name}: at most ${userListEntriesMax} stacks, shares, port ranges and grants are allowed`,
    );
  }
  if (role === "admin" && lists.some((list) => list.length > 0)) {
    throw failure(
      "invalid",
      `user ${name}: the role admin has all rights, so it cannot have stacks, shares, ports or grants`,
    );
  }
  for (const stack of stacks) {
    if (/^([a-zA-Z0-9][a-zA-Z0-9.-]{0,61}\*?|\*)$/.test(stack)) continue;
    const expected = "letters, digits, dots and hyphens, optionally followed by *";
    throw invalid("stack name", stack, `expected ${expected}; underscores are not allowed`);
  }
  for (const share of shares) {
    const [, kind] = /^(\w+):[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/.exec(share) ?? [];
    if (sharedKinds.some((known) => known === kind)) continue;
    throw invalid("share", share, `expected KIND:NAME, where KIND is ${sharedKinds.join(", ")}`);
  }
  for (const grant of grants) {
    if (simpleGrants.some((known) => known === grant)) continue;
    if (/^(bind:\/[^\0{]{0,1024}|capability:[a-zA-Z_]{1,32})$/.test(grant)) continue;
    if (grant.startsWith("domain:") && parseHostName(grant.slice(7)) !== undefined) continue;
    const expected = `bind:PATH, capability:NAME, domain:NAME, domain:*.NAME, ${simpleGrants.join(", ")}`;
    throw invalid("grant", grant, `expected one of ${expected}`);
  }
}

function invalid(what: string, text: string, reason: string): ShoalError {
  return failure("invalid", `invalid ${what} ${JSON.stringify(text.slice(0, 100))}: ${reason}`);
}

/**
 * The user that tasks with `shoal.api=discover` act as. It has no row, and its name is not a valid
 * user name. It has no stacks, so code that treats it as an ordinary user shows it nothing.
 */
export const discoveryUser: User = {
  id: "",
  meta: { version: 0, createdAt: 0 as InstantMs, updatedAt: 0 as InstantMs },
  spec: {
    name: "shoal.api=discover",
    role: "viewer",
    stacks: [],
    shares: [],
    ports: [],
    grants: [],
  },
  certificates: [],
};

export function ownsLabels(user: UserSpec, labels: Labels): boolean {
  return ownsStack(user, getStack(labels));
}

/** `stack` is the owner of the data. A shared volume is read-only. */
export function checkVolumeRemoval(user: UserSpec, stack: string | undefined): void {
  requireRole(user, "deployer", "remove a volume");
  if (!ownsStack(user, stack))
    throw deny(user, "stack", "remove a volume that is not in the user's stacks");
}

/** Returns when the user was given an entry of `spec.stacks`. Older records are not the user's. */
export function getGrantTime({ addedStacks, meta }: User, pattern: string): InstantMs {
  return addedStacks?.find(({ name }) => name === pattern)?.addedAt ?? meta.createdAt;
}

/** A login is valid only while its rule has the version that it had then. Returns null for a removed rule. */
export function getRuleVersion({ spec, ruleVersions }: User, rule: string): number | null {
  if (spec.trust?.includes(rule) !== true) return null;
  return ruleVersions?.find((entry) => entry.rule === rule)?.version ?? 0;
}
