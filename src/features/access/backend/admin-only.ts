/** Closes the parts of the backend that have no rules for users. */
import { deny, type UserSpec } from "../model/user.ts";

/**
 * Returns `part` with only the `allowed` methods. Every other method throws AccessDenied, also one
 * that is added later, so a route that is opened to users by mistake reveals nothing.
 */
export function reserveForAdmins<T extends object>(
  user: UserSpec,
  noun: string,
  part: T,
  allowed: readonly (keyof T)[] = [],
): T {
  const refuse = (): never => {
    throw deny(user, "role admin", `manage ${noun}: this requires the role admin`);
  };
  return new Proxy(part, {
    get(target, key) {
      const member = target[key as keyof T];
      if (member === undefined) return undefined;
      if (!allowed.includes(key as keyof T)) return refuse;
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}
