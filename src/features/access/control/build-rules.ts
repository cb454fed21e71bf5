/** The allow list for the `docker build` of a user who is limited to some stacks. */

import type { BuildConfinement, BuildRequest } from "../../../backend/builds.ts";
import { command, say, withCode } from "../../../lib/advice.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { deny, formatStacks } from "../model/user.ts";
import { findBuildNamespace } from "./build-namespace.ts";
import { type ImageViewer, requireBuildGrant, requireOwnImageName } from "./image-names.ts";
import { mayUseManagers } from "./managers.ts";
import { checkFields, type RuleContext, requireAdmin } from "./rule.ts";
import { containerRules } from "./spec-rules.ts";

/** Throws AccessDenied unless the user may make this manager read a Dockerfile and its context. */
export function checkBuilder({ user, view }: ImageViewer): void {
  requireBuildGrant(user, "build images");
  if (mayUseManagers(user, view)) return;
  throw deny(
    user,
    "grant managers",
    withCode(
      "missing-grants",
      say`run "docker build" on a manager: this requires the grant managers, because the swarm has workers. ${command("stack deploy")} builds on a worker, and "docker load" accepts an image that was built elsewhere. An admin can add the grant with ${command("user update", user.name, { rest: ["--grant-add", "managers"] })}`,
    ),
  );
}

/** Confines the build to the stack of its name. Throws AccessDenied unless the user may run it. */
export function checkBuild(viewer: ImageViewer, request: BuildRequest): BuildConfinement {
  const { user, view } = viewer;
  checkBuilder(viewer);
  const stacks = request.tags.map((tag) => requireOwnImageName(viewer, "build", tag));
  const [stack] = stacks;
  if (stack === undefined) {
    throw deny(
      user,
      "stack",
      `build an image without a name: add --tag STACK_NAME, where STACK is one of the user's stacks (${formatStacks(user)})`,
    );
  }
  const context: RuleContext = { user, view, stack, name: "a build" };
  const option = findReservedOption(request);
  if (option !== null) requireAdmin(context, `use ${option}`);
  checkFields(containerRules, request.container.spec, context);
  const namespaces = stacks.map((name) => findBuildNamespace(view, user, name));
  const userNamespace = namespaces.find((namespace) => namespace?.isRequired) ?? namespaces[0];
  return { scope: stack, allowsHostNetwork: false, userNamespace };
}

/** The node sets the limits of a user's build, which only `--memory` can lower. */
function findReservedOption(request: BuildRequest): string | null {
  const { host } = request.container;
  const isSet = (value: unknown) => Boolean(value) && !isDeepEqual(value, []);
  if (!["bridge", "none"].includes(host.networkMode)) return `--network ${host.networkMode}`;
  if (host.cgroupParent !== "") return "--cgroup-parent";
  if (host.securityOptions.length > 0) return "--security-opt";
  if (Object.values(host.resources).some(isSet)) {
    return "the options for swap and CPUs";
  }
  if (request.keptContainers === "all") return "--rm=false";
  // Such a cache selects images by their ID.
  return isSet(request.cacheDirectories) ? "--cache-from type=local" : null;
}
