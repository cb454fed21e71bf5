/** Selects the SELinux labels of a container. See generateSecurityOpt in moby. */
import { randomInt } from "node:crypto";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { plainHostConfig } from "../../model/host-config.ts";
import {
  contextLabels,
  formatContext,
  type LabelOptions,
  optionLabels,
  parseContext,
  parseLabelOptions,
} from "../../model/selinux.ts";
import { getHostConfig } from "../../model/task-options.ts";
import type { HostFacts } from "../containers/records.ts";
import { joinedContainerId } from "../containers/shared-namespaces.ts";

/** Policies define 1,024 categories. Other engines reserve the last two for privileged containers. */
const categoryCount = 1022;
const serviceIdLabel = "com.docker.swarm.service.id";

/**
 * Returns the container with its labels, and keeps a level that it already has. The records of
 * `containers` reserve their levels, so add the result to the table without an `await` in between.
 */
export function withSelinuxLabels(
  container: Container,
  { selinux, hasSelinux }: Pick<HostFacts, "selinux" | "hasSelinux">,
  containers: () => readonly Container[],
  randomBelow: (limit: number) => number = randomInt,
): Container {
  const { selinuxLabels: previous, ...unlabeled } = container;
  const requested = listRequestedLabels(container);
  if (selinux === undefined) {
    if (requested.every((label) => label === "disable") || !hasSelinux()) return unlabeled;
    throw failure(
      "failed-precondition",
      `cannot apply the SELinux label ${requested.join(" ")}: this host uses SELinux, but the daemon setting selinux-enabled is off; turn it on, or remove the label`,
    );
  }
  const others = containers();
  const { disable, filetype, ...parts } =
    requested.length > 0 ? parseLabelOptions(requested) : deriveOptions(container, others);
  const kept = previous ?? findReplica(container, others)?.selinuxLabels;
  const level =
    parts.level ??
    (kept
      ? parseContext(kept.mount).level
      : findFreeLevel(selinux.file.level, others, randomBelow));
  const { user = selinux.file.user } = parts;
  const selinuxLabels = {
    process: disable ? "" : formatContext({ ...selinux.process, ...parts, level }),
    mount: formatContext({ ...selinux.file, user, type: filetype ?? selinux.file.type, level }),
  };
  return { ...container, selinuxLabels };
}

function listRequestedLabels({ host, spec }: Container): readonly string[] {
  if (spec.selinuxDisabled) return ["disable"];
  return [...contextLabels(spec.selinuxContext), ...optionLabels(host?.securityOptions ?? [])];
}

/** Processes that share a PID or IPC namespace can use it only if they have the same label. */
function deriveOptions(container: Container, others: readonly Container[]): LabelOptions {
  const { privileged, pidMode, ipcMode } = getHostConfig(container) ?? plainHostConfig;
  if (privileged || pidMode === "host" || ipcMode === "host") return { disable: true };
  const ownerIds = [pidMode, ipcMode].map(joinedContainerId);
  const owners = others.filter(({ id }) => ownerIds.includes(id));
  const [label, otherLabel] = new Set(owners.map((owner) => owner.selinuxLabels?.process ?? ""));
  if (otherLabel !== undefined) {
    throw failure("invalid", "--ipc and --pid containers SELinux labels aren't the same");
  }
  if (label === undefined) return {};
  return label === "" ? { disable: true } : parseContext(label);
}

/** With a level of its own, a new task would lock the service's running tasks out of a `Z` mount. */
function findReplica(container: Container, others: readonly Container[]): Container | undefined {
  const isTaskWithPrivateMount = ({ host, mounts, spec }: Container) =>
    host === undefined &&
    !spec.selinuxContext?.level &&
    mounts.some(({ relabel }) => relabel === "Z");
  if (!isTaskWithPrivateMount(container)) return undefined;
  return others.find(
    (other) =>
      other.selinuxLabels !== undefined &&
      other.labels[serviceIdLabel] === container.labels[serviceIdLabel] &&
      isTaskWithPrivateMount(other),
  );
}

/** Levels are random, so that a new container is unlikely to match the files of a removed one. */
function findFreeLevel(
  sensitivity: string,
  others: readonly Container[],
  randomBelow: (limit: number) => number,
): string {
  const used = new Set(others.map((other) => parseContext(other.selinuxLabels?.mount ?? "").level));
  for (;;) {
    const [low, high] = [randomBelow(categoryCount), randomBelow(categoryCount)];
    const level = `${sensitivity}:c${low},c${high}`;
    if (low < high && !used.has(level)) return level;
  }
}
