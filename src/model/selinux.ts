/**
 * Handles the SELinux labels that a container requests. Shoal applies none, like a dockerd that
 * runs without `--selinux-enabled`.
 */
import { failure } from "../lib/errors.ts";

/** The parts of a service's SELinux context. An empty part is unset. */
export interface SelinuxContext {
  readonly user: string;
  readonly role: string;
  readonly type: string;
  readonly level: string;
}

/** Returns the labels in security options, such as `type:spc_t`. `disable` is not a label. */
export function optionLabels(securityOptions: readonly string[]): readonly string[] {
  return securityOptions
    .filter((option) => /^label[=:]/.test(option))
    .map((option) => option.slice("label=".length))
    .filter((label) => label !== "disable");
}

/** Returns the labels of a service's context, in the form of security options. */
export function contextLabels(context: SelinuxContext | undefined): readonly string[] {
  return Object.entries(context ?? {}).flatMap(([part, value]) =>
    value === "" ? [] : [`${part}:${value}`],
  );
}

/** Throws ShoalError("not-implemented") on a host where the user could rely on the labels. */
export function checkSelinuxLabels(labels: readonly string[], hasSelinux: () => boolean): void {
  if (labels.length === 0 || !hasSelinux()) return;
  throw failure(
    "not-implemented",
    `cannot apply the SELinux label ${labels.join(" ")}: this host uses SELinux, but Shoal does not label containers; remove the label`,
  );
}

export function selinuxWarnings(labels: readonly string[]): readonly string[] {
  if (labels.length === 0) return [];
  return [
    `The SELinux label ${labels.join(" ")} has no effect. Shoal does not label containers, and refuses a label on a host that uses SELinux.`,
  ];
}
