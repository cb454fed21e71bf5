/** The building blocks of the allow lists for specs and labels. */

import type { View } from "../../../store/types.ts";
import { deny, denyGrant, type Grant, type UserSpec } from "../model/user.ts";

export interface RuleContext {
  readonly user: UserSpec;
  /** All rows, including those that the user cannot see. */
  readonly view: View;
  /** The stack and the name of the object that is checked. */
  readonly stack: string;
  readonly name: string;
  /** The secrets and configs that the same request writes. Each has its own check. */
  readonly writtenFileIds?: ReadonlySet<string>;
}

/**
 * The classification of a field or label. Every deployer may set a `free` one, and only admins may
 * set an `admin` one. A function throws AccessDenied unless the user may set the given value.
 */
export type Rule<T> = "free" | "admin" | ((value: T, context: RuleContext) => void);

/**
 * One rule for each field of `T`. When you add a field to a spec, the compiler requires a rule for
 * it. Use `free` only if no value can reach the node or affect another stack.
 */
export type FieldRules<T> = { readonly [K in keyof T]-?: Rule<NonNullable<T[K]>> };

/** Applies the rules to all fields that are set. A field without a rule is reserved for admins. */
export function checkFields<T extends object>(
  rules: FieldRules<T>,
  value: T,
  context: RuleContext,
): void {
  for (const [field, fieldValue] of Object.entries(value)) {
    if (fieldValue === null || fieldValue === undefined) continue;
    const rule = (rules as Readonly<Record<string, Rule<unknown>>>)[field] ?? "admin";
    if (typeof rule === "function") rule(fieldValue, context);
    else if (rule === "admin" && fieldValue !== false) requireAdmin(context, `set ${field}`);
  }
}

export function requireAdmin({ user, name }: RuleContext, attempt: string): never {
  throw deny(user, "role admin", `${attempt} in ${name}: this requires the role admin`);
}

export function requireGrant({ user, name }: RuleContext, grant: Grant, attempt: string): void {
  if (user.grants.includes(grant)) return;
  throw denyGrant(user, grant, `${attempt} in ${name}`);
}
