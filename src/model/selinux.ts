/** The SELinux labels that a container requests, and those that it gets. */
import { failure } from "../lib/errors.ts";

/** The parts of an SELinux context. In a service's context, an empty part is unset. */
export interface SelinuxContext {
  readonly user: string;
  readonly role: string;
  readonly type: string;
  readonly level: string;
}

export interface SelinuxLabels {
  /** Empty if the container's processes are not confined. */
  readonly process: string;
  /** The label of the root file system, and of the other files that only this container uses. */
  readonly mount: string;
}

export interface LabelOptions extends Partial<SelinuxContext> {
  readonly disable?: true;
  readonly filetype?: string;
}

/** Returns the values of the `label` options, such as `type:spc_t` and `disable`. */
export function optionLabels(securityOptions: readonly string[]): readonly string[] {
  return securityOptions
    .filter((option) => /^label[=:]|^disable$/.test(option))
    .map((option) => option.replace(/^label./, ""));
}

/** Returns the labels of a service's context, in the form of security options. */
export function contextLabels(context: SelinuxContext | undefined): readonly string[] {
  return Object.entries(context ?? {}).flatMap(([part, value]) =>
    value === "" ? [] : [`${part}:${value}`],
  );
}

/** Throws "invalid". Labels become mount options, so they may contain no quotes or spaces. */
export function parseLabelOptions(labels: readonly string[]): LabelOptions {
  const entries = labels.map((label) => {
    if (label === "disable") return [label, true];
    if (/^((user|role|type|filetype):[\w.-]+|level:[\w.,:-]+)$/.test(label)) {
      return label.split(/:(.*)/);
    }
    throw failure(
      "invalid",
      `bad label option ${JSON.stringify(label)}, valid options 'disable' or 'user, role, level, type, filetype' followed by ':' and a value`,
    );
  });
  return Object.fromEntries(entries);
}

export function parseContext(label: string): SelinuxContext {
  const [user = "", role = "", type = "", ...level] = label.split(":");
  return { user, role, type, level: level.join(":") };
}

export function formatContext({ user, role, type, level }: SelinuxContext): string {
  return `${user}:${role}:${type}:${level}`;
}

export function selinuxWarnings(labels: readonly string[]): readonly string[] {
  const parts = labels.filter((label) => label !== "disable");
  if (parts.length === 0) return [];
  return [`The SELinux label ${parts.join(" ")} has no effect on a host without SELinux.`];
}
