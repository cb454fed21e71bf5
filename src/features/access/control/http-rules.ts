/** Decides which host names, secrets and jobs the HTTP labels of a user's service may name. */

import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { findChangedPaths } from "../../../model/changed-paths.ts";
import { listCandidateNames } from "../../../model/depends-on.ts";
import { shoalLabels } from "../../../model/labels.ts";
import { isJob } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Action, View } from "../../../store/types.ts";
import { isWildcard, parseHostName } from "../../http/model/label-parsers.ts";
import {
  deny,
  formatStacks,
  isShared,
  ownsStack,
  requireRole,
  stackLabel,
  type UserSpec,
} from "../model/user.ts";
import { requireShare } from "./missing-rights.ts";
import { type RuleContext, requireGrant } from "./rule.ts";
import { isVisible } from "./visibility.ts";

const { http, httpAuth, httpRedirect, httpTls } = shoalLabels;

/** A secret or a job that a label names. */
interface Reference {
  readonly table: "secrets" | "services";
  readonly name: string;
}

/** A value that does not parse passes these rules, and the validation of the spec refuses it. */
export function checkRoutes(text: string, context: RuleContext): void {
  for (const { host } of http.parser.parse(text) ?? []) requireDomain(host, context);
}

export function checkRedirects(text: string, context: RuleContext): void {
  for (const host of httpRedirect.parser.parse(text)?.hosts ?? []) requireDomain(host, context);
}

export function checkPasswordSecret(text: string, context: RuleContext): void {
  checkReference(httpAuth.key, text, context);
}

export function checkTlsChoice(text: string, context: RuleContext): void {
  checkReference(httpTls.key, text, context);
}

/** A grant with a wildcard covers the names at any depth below its domain, but not the domain. */
function requireDomain(host: string, context: RuleContext): void {
  const isGranted = context.user.grants.some((grant) => {
    const domain = grant.startsWith("domain:") ? parseHostName(grant.slice(7)) : undefined;
    return domain === host || (isWildcard(domain ?? "") && host.endsWith(domain?.slice(1) ?? ""));
  });
  if (isGranted) return;
  // The name is probably production's, which no preview should be granted.
  const wildcard = context.user.grants.find((grant) => grant.startsWith("domain:*."));
  if (wildcard !== undefined && stackExpires(context.view, context.stack)) {
    throw deny(
      context.user,
      "grant domain",
      `use the host name ${host} in ${context.name}: give this stack, which expires, a name of its own that matches ${wildcard.slice(7)}; was the file that overrides the label left out?`,
    );
  }
  requireGrant(context, `domain:${host}`, `use the host name ${host}`);
}

function checkReference(key: string, text: string, context: RuleContext): void {
  const reference = parseReference(key, text);
  if (reference === null || isUsable(resolve(reference, context) ?? reference, context)) return;
  const { user } = context;
  const attempt = `name ${reference.name} in the label ${key} of ${context.name}`;
  if (reference.table === "services") {
    const reason = `it is not a job of the user's stacks (${formatStacks(user)})`;
    throw deny(user, "stack", `${attempt}: ${reason}`);
  }
  const reason = "it is not in the user's stacks";
  requireShare(user, { kind: "secret", name: reference.name, attempt, reason });
}

/**
 * Returns the labels with the full names of their secrets and job. A short name would also match an
 * object outside the user's stacks, whenever the stack has none. `before` has the current labels.
 */
export function qualifyHttpNames(labels: Labels, before: Labels, context: RuleContext): Labels {
  const qualified = [httpAuth.key, httpTls.key].flatMap((key) => {
    const text = labels[key];
    const reference = text === undefined ? null : parseReference(key, text);
    if (text === undefined || reference === null || isUsable(reference, context)) return [];
    const fullName = `${context.stack}_${reference.name}`;
    // An admin may have chosen an object outside the stack, which must not be replaced silently.
    const isForeign =
      text === before[key] && resolve(reference, context)?.name !== fullName.toLowerCase();
    return isForeign ? [] : [[key, text.slice(0, -reference.name.length) + fullName]];
  });
  return qualified.length === 0 ? labels : { ...labels, ...Object.fromEntries(qualified) };
}

/** Returns the labels without those that only decide how requests reach the tasks. */
export function omitRouting(labels: Labels): Labels {
  return omitSameRouting(labels, labels);
}

/** Returns the labels without the routing labels that have the same value in `other`. */
export function omitSameRouting(labels: Labels, other: Labels): Labels {
  const keys: readonly string[] = [http.key, httpAuth.key, httpRedirect.key, httpTls.key];
  return Object.fromEntries(
    Object.entries(labels).filter(([key, text]) => !keys.includes(key) || other[key] !== text),
  );
}

function parseReference(key: string, text: string): Reference | null {
  if (key === httpAuth.key) {
    return httpAuth.parser.parse(text) === undefined ? null : { table: "secrets", name: text };
  }
  const choice = httpTls.parser.parse(text);
  if (choice?.kind === "secret") return { table: "secrets", name: choice.name };
  return choice?.kind === "dns" && choice.job ? { table: "services", name: choice.job } : null;
}

/** Returns the object that the name means now. One of the service's stack comes first. */
function resolve({ table, name }: Reference, { view, stack }: RuleContext): Reference | undefined {
  const found = listCandidateNames(name, { [stackLabel]: stack }).find((candidate) =>
    table === "secrets"
      ? view.table(table).by("name", candidate).next().done !== true
      : [...view.table(table).by("name", candidate)].some(({ spec }) => isJob(spec)),
  );
  return found === undefined ? undefined : { table, name: found };
}

/** An object that does not exist yet is judged by its name. */
function isUsable({ table, name }: Reference, { user, view }: RuleContext): boolean {
  const [row] = view.table(table).by("name", name.toLowerCase());
  if (row !== undefined) return isVisible(user, view, table, row);
  if (table === "secrets" && isShared(user, "secret", name)) return true;
  const stacks = user.stacks.map((stack) => stack.toLowerCase());
  return name.includes("_") && ownsStack({ stacks }, name.toLowerCase().split("_")[0]);
}

/** Returns true if an action only requests a renewal or a revocation. Throws if the user may not. */
export function checkRenewalAction(user: UserSpec, view: View, action: Action): boolean {
  if (action.table !== "httpHosts" || action.kind !== "put") return false;
  const before = view.table("httpHosts").get(action.row.id);
  const ignored = { meta: null, renewalRequestedAt: null, revocations: null };
  if (before === undefined) return false;
  if (findChangedPaths({ ...before, ...ignored }, { ...action.row, ...ignored }).length > 0) {
    return false;
  }
  requireRole(user, "operator", `renew the certificate of ${before.name}`);
  if (ownsStack(user, before.stack ?? "")) return true;
  throw deny(user, "stack", "renew the certificate of a name that is not in the user's stacks");
}
