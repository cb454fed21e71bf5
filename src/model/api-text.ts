/**
 * Classifies the texts in a daemon's responses. The Engine API sends errors and warnings only as text,
 * and the daemon can be dockerd or any release of Shoal. The sentences in this file are therefore
 * frozen, and tidy/message-text.test.ts checks that the daemon still uses them.
 */
import { errorAdvice, errorMessage } from "../lib/errors.ts";

export type ApiErrorKind =
  | "no-leader"
  | "worker-node"
  | "not-a-manager"
  | "already-in-swarm"
  | "out-of-sequence"
  | "no-advertise-address"
  | "pull-denied"
  | "unaccepted-loss"
  | "unknown-route"
  | "unknown-cluster-route"
  | "unknown-depends-on-field"
  | "unknown-atomic-field"
  | "unknown-expires-field"
  | "unknown-default-message-field"
  | "unknown-origin-field"
  | "unknown-copy-operation";

const errorPatterns: readonly (readonly [ApiErrorKind, RegExp])[] = [
  ["no-leader", /The swarm does not have a leader/],
  ["worker-node", /Worker nodes can't be used/],
  ["not-a-manager", /swarm manager/],
  ["already-in-swarm", /already part of a swarm/],
  ["out-of-sequence", /out of sequence/],
  ["no-advertise-address", /could not (?:choose an IP address to advertise|find the system's IP)/],
  ["pull-denied", /access denied/],
  // A non-admin user may not send a request that has no route.
  ["unknown-route", /page not found|may not send the unknown request/],
  // The following errors are those of earlier releases, for requests that they do not know.
  ["unaccepted-loss", /the change has a loss that was not accepted/],
  ["unknown-cluster-route", /no such path/],
  ["unknown-depends-on-field", /ServicesWithDependsOn/],
  ["unknown-atomic-field", /unknown field "Atomic"/],
  ["unknown-expires-field", /unknown field "Expires"/],
  ["unknown-default-message-field", /unknown field "DefaultMessage"/],
  ["unknown-origin-field", /unknown field "Origin"/],
  ["unknown-copy-operation", /^the other node requested an unknown operation$/],
];

/** Takes an error or its text. */
export function classifyApiError(error: unknown): ApiErrorKind | null {
  if (errorAdvice(error).code === "unconfirmed-loss") return "unaccepted-loss";
  const message = errorMessage(error);
  return errorPatterns.find(([, pattern]) => pattern.test(message))?.[0] ?? null;
}

/** Returns true if a request that has failed with this error may succeed when it is repeated. */
export function isTransientApiError(error: unknown): boolean {
  return /try again|no leader|changing|ECONNREFUSED|ECONNRESET/i.test(errorMessage(error));
}

export interface MissingObject {
  readonly kind: "service" | "secret" | "config" | "network";
  readonly name: string;
}

/** Returns the objects that one of Docker's errors reports as missing. */
export function findMissingObjects(message: string): readonly MissingObject[] {
  const service = /no such (?:task or )?service: (\S+)$|\bservice (\S+) not found$/.exec(message);
  const others = [
    ...message.matchAll(/\b(secret|config) not found: ([\w.-]+)/g),
    ...message.matchAll(/\b(network) "([\w.-]+)" is declared as external, but could not/g),
  ].map(([, kind, name = ""]) => ({ kind: kind as MissingObject["kind"], name }));
  const name = service?.[1] ?? service?.[2];
  return name === undefined ? others : [{ kind: "service", name }, ...others];
}

export type InfoWarning =
  | { readonly kind: "saved-state"; readonly path: string }
  | { readonly kind: "http-proxy"; readonly message: string };

/** Classifies one of the warnings of `docker info`. */
export function classifyInfoWarning(warning: string): InfoWarning | null {
  const path = /^WARNING: (\S+) holds the swarm's state/.exec(warning)?.[1];
  if (path !== undefined) return { kind: "saved-state", path };
  const message = /^WARNING: (The (?:HTTP proxy|shared HTTP address) .*)/s.exec(warning)?.[1];
  return message === undefined ? null : { kind: "http-proxy", message };
}

/** Classifies a warning in the plan of a release up to feature level 15, which lacks `IsStalled`. */
export function isStalledUpdateText(message: string): boolean {
  return message.startsWith("the update would");
}
