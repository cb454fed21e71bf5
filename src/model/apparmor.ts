/** Determines the AppArmor profile that a container requests. */

import type { Container } from "./container.ts";
import { getHostConfig } from "./task-options.ts";

/**
 * The name is the same as in Docker, so that an operator's customized profile applies and rules
 * that refer to it keep working.
 */
export const defaultAppArmorProfile = "docker-default";
export const unconfinedProfile = "unconfined";

/** Returns the profile that the security options name, or "" if they name none. */
export function namedAppArmorProfile(securityOptions: readonly string[]): string {
  const option = securityOptions.findLast((candidate) => /^apparmor[=:]/.test(candidate));
  return option?.slice("apparmor=".length) ?? "";
}

export function requestedAppArmorProfile(
  container: Pick<Container, "host" | "options" | "spec">,
): string {
  const [hostConfig, { spec }] = [getHostConfig(container), container];
  const named = namedAppArmorProfile(hostConfig?.securityOptions ?? []);
  if (named !== "") return named;
  return hostConfig?.privileged || spec.appArmorDisabled
    ? unconfinedProfile
    : defaultAppArmorProfile;
}
