/** Decides which stack an image name belongs to, and who may write it. */
import { familiarName, parseReference } from "../../../specs/image/reference.ts";
import type { View } from "../../../store/types.ts";
import {
  deny,
  denyGrant,
  formatStacks,
  hasGrant,
  ownsStack,
  type UserSpec,
} from "../model/user.ts";

export interface ImageViewer {
  readonly user: UserSpec;
  /** All rows, including those that the user cannot see. */
  readonly view: View;
  /** The names under which this node reaches the built-in registry. */
  readonly registryHosts: readonly string[];
}

/**
 * Returns the stacks that `STACK_NAME` or `STACK/NAME` can stand for, with any tag or digest: the text
 * before the first separator, followed by the longer stacks that exist, such as `shop_admin` for
 * `shop_admin_web`. `registryHosts` may precede the name. Throws ShoalError("invalid").
 */
export function listNamedStacks(
  view: View,
  name: string,
  registryHosts: readonly string[] = [],
): readonly string[] {
  const reference = parseReference(name);
  const isBuiltIn = registryHosts.includes(reference.domain);
  if (!isBuiltIn && reference.domain !== "docker.io") return [];
  const path = isBuiltIn ? reference.path : familiarName(reference);
  // `library/postgres` is another spelling of `postgres`.
  if (path.startsWith("library/")) return [];
  const [head = ""] = /^[^/]*\/?/.exec(path) ?? [];
  return [...head.matchAll(/[_/]/g)]
    .map(({ index }) => head.slice(0, index))
    .filter((stack, index) => index === 0 || stackExists(view, stack));
}

/** Returns the stack that may write the name, which is the longest one that it can stand for. */
export function findNameOwner(
  view: View,
  name: string,
  registryHosts: readonly string[] = [],
): string | undefined {
  return listNamedStacks(view, name, registryHosts).at(-1);
}

export function stackExists(view: View, stack: string): boolean {
  return (
    view.table("services").count("stack", stack) > 0 ||
    view.table("stackRevisions").count("stack", stack) > 0
  );
}

/** Returns whether the name belongs to one of the user's stacks. */
export function ownsImageName({ user, view, registryHosts }: ImageViewer, name: string): boolean {
  return ownsStack(user, findNameOwner(view, name, registryHosts));
}

/** Throws AccessDenied unless the user may build, load and push images. */
export function requireBuildGrant(user: UserSpec, attempt: string): void {
  if (!hasGrant(user, "build")) throw denyGrant(user, "build", attempt);
}

/** Returns the stack of the name. Throws AccessDenied unless it is one of the user's. */
export function requireOwnImageName(
  { user, view, registryHosts }: ImageViewer,
  verb: string,
  name: string,
): string {
  const stacks = listNamedStacks(view, name, registryHosts);
  const stack = stacks.at(-1);
  if (stack !== undefined && ownsStack(user, stack)) return stack;
  throw deny(user, "stack", `${verb} the image ${name}: ${explainForeignName(user, stacks)}`);
}

/** Explains why a name is not the user's. `stacks` are those that it can stand for. */
export function explainForeignName(user: UserSpec, [first]: readonly string[]): string {
  return ownsStack(user, first)
    ? `its name belongs to another stack, whose name begins with ${first}_; use a name of the form ${first}/NAME`
    : `its name must be STACK_NAME or STACK/NAME, where STACK is one of the user's stacks (${formatStacks(user)})`;
}
