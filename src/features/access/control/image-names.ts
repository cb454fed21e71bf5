/** Decides which stack an image name belongs to, and who may write it. */
import { familiarName, parseReference } from "../../../specs/image/reference.ts";
import {
  deny,
  denyGrant,
  formatStacks,
  hasGrant,
  ownsStack,
  type UserSpec,
} from "../model/user.ts";

/**
 * Returns the stack of `STACK_NAME` or `STACK/NAME`, with any tag or digest, or undefined for every
 * other name. `registryHosts` are the names of the built-in registry, which may precede it. Throws
 * ShoalError("invalid") for an invalid reference.
 */
export function getImageStack(
  name: string,
  registryHosts: readonly string[] = [],
): string | undefined {
  const reference = parseReference(name);
  const isBuiltIn = registryHosts.includes(reference.domain);
  if (!isBuiltIn && reference.domain !== "docker.io") return undefined;
  const [, stack] =
    /^([^_/]+)[_/]/.exec(isBuiltIn ? reference.path : familiarName(reference)) ?? [];
  // `library/postgres` is another spelling of `postgres`.
  return stack === "library" ? undefined : stack;
}

/** Returns whether the name belongs to one of the user's stacks. */
export function ownsImageName(
  user: Pick<UserSpec, "stacks">,
  name: string,
  registryHosts: readonly string[] = [],
): boolean {
  return ownsStack(user, getImageStack(name, registryHosts));
}

/** Throws AccessDenied unless the user may build, load and push images. */
export function requireBuildGrant(user: UserSpec, attempt: string): void {
  if (!hasGrant(user, "build")) throw denyGrant(user, "build", attempt);
}

/** Returns the stack of the name. Throws AccessDenied unless it is one of the user's. */
export function requireOwnImageName(
  user: UserSpec,
  verb: string,
  name: string,
  registryHosts: readonly string[] = [],
): string {
  const stack = getImageStack(name, registryHosts);
  if (stack !== undefined && ownsStack(user, stack)) return stack;
  throw deny(
    user,
    "stack",
    `${verb} the image ${name}: its name must be STACK_NAME or STACK/NAME, where STACK is one of the user's stacks (${formatStacks(user)})`,
  );
}
