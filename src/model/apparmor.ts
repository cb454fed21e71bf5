/** The AppArmor profile that a container asks for. */
import type { Container } from "./container.ts";

/** Docker's name, so that an operator's own version of the profile applies, and rules that refer to it work. */
export const defaultAppArmorProfile = "docker-default";
export const unconfinedProfile = "unconfined";

/** Returns the profile that the security options name, or "" if they name none. */
export function namedAppArmorProfile(securityOptions: readonly string[]): string {
  const option = securityOptions.findLast((one) => /^apparmor[=:]/.test(one));
  return option?.slice("apparmor=".length) ?? "";
}

export function requestedAppArmorProfile({ host, spec }: Pick<Container, "host" | "spec">): string {
  const named = namedAppArmorProfile(host?.securityOptions ?? []);
  if (named !== "") return named;
  return host?.privileged || spec.appArmorDisabled ? unconfinedProfile : defaultAppArmorProfile;
}
