/**
 * Validates specs before they are stored, with swarmkit's messages (manager/controlapi). Their
 * structure has already been checked.
 */

import { cleanPath } from "../lib/clean-path.ts";
import { nsPerMs } from "../lib/clock.ts";
import { errorMessage, failure, type ShoalError } from "../lib/errors.ts";
import { parseCidr, parseIpv4 } from "../lib/ipv4.ts";
import { isSignal } from "../lib/signals.ts";
import { validateCanary } from "./canary.ts";
import { checkClientAddressLabels } from "./client-address.ts";
import type { ClusterSpec } from "./cluster.ts";
import { parseConstraints } from "./constraint.ts";
import { nsPerSecond } from "./defaults.ts";
import { validateDependsOn } from "./depends-on.ts";
import { validateEtcEntries } from "./etc-entries.ts";
import { validateExclusive } from "./exclusive.ts";
import { sampleContainerSpec } from "./expand.ts";
import { validateRouting } from "./http-routes.ts";
import { validateImageMounts } from "./image-mounts.ts";
import { validateLabelValues } from "./labels.ts";
import { parseLogOptions } from "./log-options.ts";
import type { NetworkSpec } from "./network.ts";
import type { NodeSpec } from "./node.ts";
import { validateProbes } from "./probes.ts";
import type { Limits, Resources } from "./resources.ts";
import { validateScalePolicy } from "./scale-policy.ts";
import { parseSchedule, scheduleLabel } from "./schedule.ts";
import { resolveSecretVariables } from "./secret-env.ts";
import { isJob, type ServiceSpec, type UpdateConfig } from "./service.ts";
import { checkServiceLimits } from "./spec-limits.ts";
import type {
  ContainerSpec,
  HealthConfig,
  Mount,
  Placement,
  RestartPolicy,
  TaskSpec,
} from "./task.ts";
import { validateTaskApi } from "./task-api.ts";
import { parseTaskDevices } from "./task-devices.ts";
import { validateContainerOptions } from "./task-options.ts";
import { validateMountedVolume, volumeSpecForMount } from "./volume.ts";
import { validateVolumeDeclarations } from "./volume-declarations.ts";

/**
 * @limit Services and the swarm: Name of a service or network, in characters.
 *
 * Maximum length of a service or network name, which is used as a DNS label.
 */
export const nameLengthMax = 63;
/**
 * @limit Containers: Host name, in bytes.
 *
 * Maximum length of a Linux host name, in bytes (HOST_NAME_MAX).
 */
export const hostnameBytesMax = 64;
/**
 * @limit Services and the swarm: Replicas or job completions.
 *
 * Maximum number of tasks in one service, so that a typo cannot exhaust the memory of every
 * manager.
 */
const replicasMax = 100_000;
/** Minimum CPU limit or reservation, in billionths of a CPU. */
const nanoCpusMin = 1_000_000;
/** Minimum memory limit or reservation, in bytes (4 MiB). */
export const memoryBytesMin: number = 4 * 1024 * 1024;
/** Minimum lifetime of a node certificate, in nanoseconds (one hour). */
const certificateLifeMinNs: number = 3600 * nsPerSecond;

/** Throws ShoalError("invalid") for the first validation error. */
export function validateServiceSpec(spec: ServiceSpec): void {
  validateName(spec.name);
  checkServiceLimits(spec);
  validateTaskSpec({ ...spec.task, container: expandForValidation(spec) });
  validateMode(spec);
  validateVolumeDeclarations(spec);
  validateLabels(spec);
  if (isJob(spec)) {
    // Jobs have no long-running tasks that a rolling update could replace.
    if (spec.update !== null) throw invalid("Jobs may not have an update config");
    if (spec.rollback !== null) throw invalid("Jobs may not have a rollback config");
  }
  validateUpdateConfig(spec.update, "update");
  validateUpdateConfig(spec.rollback, "rollback");
}

function validateLabels(spec: ServiceSpec): void {
  try {
    validateLabelValues("service", spec.labels);
    validateDependsOn(spec.labels);
    validateExclusive(spec);
    validateCanary(spec);
    validateRouting(spec);
    validateProbes(spec);
    validateScalePolicy(spec);
    checkClientAddressLabels(spec);
    parseTaskDevices(spec.labels);
    validateContainerOptions(spec);
    validateTaskApi(spec);
    resolveSecretVariables(spec.labels, spec.task.container);
    if (parseSchedule(spec.labels) === null || isJob(spec)) return;
  } catch (error) {
    throw invalid(errorMessage(error));
  }
  throw invalid(`label ${scheduleLabel} is for jobs only: use mode replicated-job or global-job`);
}

function validateMode({ mode }: ServiceSpec): void {
  switch (mode.kind) {
    case "replicated":
      if (!isNonNegativeInteger(mode.replicas)) {
        throw invalid(`Number of replicas must be non-negative, not ${mode.replicas}`);
      }
      if (mode.replicas > replicasMax) {
        throw invalid(
          `too many replicas (${mode.replicas}): a service can have at most ${replicasMax}`,
        );
      }
      return;
    case "replicated-job":
      if (!isNonNegativeInteger(mode.maxConcurrent)) {
        throw invalid(`Maximum concurrent jobs must not be negative: ${mode.maxConcurrent}`);
      }
      if (!isNonNegativeInteger(mode.totalCompletions)) {
        throw invalid(`Total completed jobs must not be negative: ${mode.totalCompletions}`);
      }
      if (mode.totalCompletions > replicasMax) {
        throw invalid(
          `too many completions (${mode.totalCompletions}): a job can have at most ${replicasMax}`,
        );
      }
      return;
    case "global":
    case "global-job":
      return;
    default:
      mode satisfies never;
  }
}

function isNonNegativeInteger(value: number): boolean {
  return Number.isInteger(value) && value >= 0;
}

/**
 * Throws ShoalError("invalid") for the first validation error. The subnet is validated when it is
 * allocated.
 */
export function validateNetworkSpec(spec: NetworkSpec): void {
  validateName(spec.name);
  if (spec.ingress && spec.attachable)
    throw invalid("attachable ingress networks are not supported");
  if (spec.gateway === null) return;
  if (parseIpv4(spec.gateway) === null) {
    throw failure(
      "invalid",
      `invalid network config:\ninvalid gateway ${spec.gateway}: not a valid IPv4 address`,
    );
  }
  const subnet = spec.subnet === null ? null : parseCidr(spec.subnet);
  if (subnet === null) {
    throw failure(
      "invalid",
      `invalid network config:\ngateway ${spec.gateway} has no matching subnet`,
    );
  }
}

/** Throws ShoalError("invalid") for the first validation error. */
export function validateNodeSpec(spec: NodeSpec): void {
  if (spec.name !== "") validateName(spec.name);
  for (const key of Object.keys(spec.labels)) {
    if (key === "") throw invalid("a node label must have a name");
  }
  try {
    validateLabelValues("node", spec.labels);
  } catch (error) {
    throw invalid(errorMessage(error));
  }
}

/** Throws ShoalError("invalid") for the first validation error. */
export function validateClusterSpec(spec: ClusterSpec): void {
  if (spec.name !== "default") throw invalid('swarm spec must be named "default"');
  if (spec.nodeCertExpiryNs < certificateLifeMinNs) {
    throw invalid("minimum certificate expiry time is: 1h0m0s");
  }
  if (spec.heartbeatPeriodNs < 0) {
    throw invalid("heartbeat time period cannot be a negative duration");
  }
  if (spec.heartbeatTick < 1) throw invalid("the heartbeat tick must be at least 1");
  if (spec.electionTick <= spec.heartbeatTick) {
    throw invalid("the election tick must be greater than the heartbeat tick");
  }
  if (spec.snapshotInterval < 1) throw invalid("the snapshot interval must be at least 1 entry");
  try {
    validateLabelValues("swarm", spec.labels);
  } catch (error) {
    throw invalid(errorMessage(error));
  }
}

function expandForValidation(spec: ServiceSpec): ContainerSpec {
  try {
    return sampleContainerSpec(spec);
  } catch (error) {
    throw invalid(errorMessage(error));
  }
}

function validateTaskSpec(task: TaskSpec): void {
  if (task.limits !== null) {
    validateResources(task.limits);
    if (task.limits.pids < 0)
      throw invalid(`invalid pids limit ${task.limits.pids}: Must not be negative`);
    validateSwap(task.limits);
  }
  if (task.reservations !== null) validateResources(task.reservations);
  validateGenericReservations(task.genericReservations);
  validateRestartPolicy(task.restart);
  validatePlacement(task.placement);
  validateContainerSpec(task.container);
  parseLogOptions(task.logDriver);
  const seen = new Set<string>();
  for (const { target } of task.networks) {
    if (target === "") throw invalid("a network attachment must name its network");
    if (seen.has(target))
      throw invalid(`network ${target} is given twice: a task can join each network only once`);
    seen.add(target);
  }
}

function validateResources(resources: Resources): void {
  const { nanoCpus, memoryBytes } = resources;
  if (nanoCpus !== 0 && nanoCpus < nanoCpusMin) {
    throw invalid(`invalid cpu value ${nanoCpus / 1e9}: Must be at least ${nanoCpusMin / 1e9}`);
  }
  if (memoryBytes !== 0 && memoryBytes < memoryBytesMin) {
    throw invalid(`invalid memory value ${memoryBytes}: Must be at least 4MiB`);
  }
}

function validateSwap({ memoryBytes, swapBytes, swappiness = -1 }: Limits): void {
  if (swapBytes !== undefined && memoryBytes === 0) {
    throw failure("invalid", "memory swap provided, but no memory-limit was set");
  }
  if ((swapBytes ?? 0) < -1) {
    throw invalid(`invalid SwapBytes ${swapBytes}: Must be a size, or -1 for unlimited swap`);
  }
  if (swappiness < -1 || swappiness > 100) {
    throw invalid(`invalid MemorySwappiness ${swappiness}: Must be between 0 and 100, or -1`);
  }
}

function validateGenericReservations(reservations: TaskSpec["genericReservations"]): void {
  const kinds = new Set<string>();
  for (const { kind, value, name } of reservations) {
    if (kind === "") throw invalid("invalid generic resource: its kind is missing");
    if (!(value >= 0)) throw invalid(`invalid generic resource ${kind}: ${value} is negative`);
    if (name === "") throw invalid(`invalid generic resource ${kind}: its name is missing`);
    const key = name === undefined ? kind : `${kind}=${name}`;
    if (kinds.has(key)) throw invalid(`invalid generic resource ${key}: it is given twice`);
    kinds.add(key);
  }
}

function validateRestartPolicy(policy: RestartPolicy | null): void {
  if ((policy?.delayNs ?? 0) < 0) throw invalid("TaskSpec: restart-delay cannot be negative");
  if ((policy?.windowNs ?? 0) < 0) throw invalid("TaskSpec: restart-window cannot be negative");
}

function validateUpdateConfig(config: UpdateConfig | null, operation: "update" | "rollback"): void {
  if (config === null) return;
  if (config.delayNs < 0) throw invalid(`TaskSpec: ${operation}-delay cannot be negative`);
  if (config.monitorNs < 0) throw invalid(`TaskSpec: ${operation}-monitor cannot be negative`);
  if (!(config.maxFailureRatio >= 0 && config.maxFailureRatio <= 1)) {
    throw invalid(`TaskSpec: ${operation}-maxfailureratio cannot be less than 0 or bigger than 1`);
  }
}

function validatePlacement(placement: Placement | null): void {
  try {
    parseConstraints(placement?.constraints ?? []);
  } catch (error) {
    throw invalid(errorMessage(error));
  }
}

function validateContainerSpec(spec: ContainerSpec): void {
  if (spec.image === "") throw invalid("ContainerSpec: image reference must be provided");
  if (!isImageReference(spec.image)) {
    throw invalid(`ContainerSpec: "${spec.image}" is not a valid repository/tag`);
  }
  for (const variable of spec.env) {
    if (variable === "" || variable.startsWith("=")) {
      throw invalid(`ContainerSpec: invalid environment variable: ${variable}`);
    }
  }
  if (spec.stopGraceNs !== null && spec.stopGraceNs < 0) {
    throw invalid("ContainerSpec: stop-grace-period cannot be negative");
  }
  if (spec.stopSignal !== null && !isSignal(spec.stopSignal)) {
    throw invalid(`ContainerSpec: invalid stop signal: ${spec.stopSignal}`);
  }
  if (spec.hostname !== null) validateHostname(spec.hostname);
  if (spec.dir !== null && !spec.dir.startsWith("/")) {
    throw invalid(
      `ContainerSpec: the working directory '${spec.dir}' is invalid, it needs to be an absolute path`,
    );
  }
  if (spec.oomScoreAdj < -1000 || spec.oomScoreAdj > 1000) {
    throw invalid(
      `ContainerSpec: Invalid value ${spec.oomScoreAdj}, range for oom score adj is [-1000, 1000]`,
    );
  }
  for (const capability of [...spec.capabilityAdd, ...spec.capabilityDrop]) {
    if (!isCapability(capability))
      throw invalid(`ContainerSpec: invalid capability: "${capability}"`);
  }
  if (spec.health !== null) validateHealth(spec.health);
  for (const name of Object.keys(spec.sysctls)) {
    if (!namespacedSysctls.test(name.replaceAll("/", "."))) {
      throw invalid(`ContainerSpec: sysctl "${name}" is not in a separate kernel namespace`);
    }
  }
  validateUlimits(spec.ulimits);
  validateDns(spec.dns);
  validateEtcEntries(spec);
  validateMounts(spec.mounts);
}

/**
 * Matches the namespaced sysctls, which a container may set (runc libcontainer/configs/validate).
 */
const namespacedSysctls =
  /^(?:net\.|fs\.mqueue\.|kernel\.(?:msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced|domainname)$)/;

function validateHealth(health: HealthConfig): void {
  const durations = {
    Interval: health.intervalNs,
    Timeout: health.timeoutNs,
    StartPeriod: health.startPeriodNs,
    StartInterval: health.startIntervalNs,
  };
  for (const [name, ns] of Object.entries(durations)) {
    if (ns !== 0 && ns < nsPerMs) {
      throw invalid(`ContainerSpec: ${name} in HealthConfig cannot be less than 1ms`);
    }
  }
  if (health.retries < 0) {
    throw invalid("ContainerSpec: Retries in HealthConfig cannot be negative");
  }
  const [kind, ...words] = health.test;
  const isKnownKind = kind === undefined || kind === "NONE" || ["CMD", "CMD-SHELL"].includes(kind);
  if (!isKnownKind || (kind !== undefined && kind !== "NONE" && words.length === 0)) {
    throw invalid(
      `ContainerSpec: Test in HealthConfig must be ["NONE"], ["CMD", ARG...] or ["CMD-SHELL", COMMAND], not ${JSON.stringify(health.test)}`,
    );
  }
}

/**
 * Accepts host names that the kernel allows, except those that would corrupt a line of /etc/hosts.
 */
function validateHostname(hostname: string): void {
  if (hostname !== "" && !/^[\w.-]+$/.test(hostname)) {
    throw invalid(
      `ContainerSpec: invalid hostname: ${hostname}: only letters, digits, '_', '.' and '-' are allowed`,
    );
  }
  if (hostname.length > hostnameBytesMax) {
    throw invalid(
      `ContainerSpec: invalid hostname: ${hostname}: it has ${hostname.length} bytes, but the maximum is ${hostnameBytesMax}`,
    );
  }
}

function validateUlimits(ulimits: ContainerSpec["ulimits"]): void {
  for (const { name, soft, hard } of ulimits) {
    if (!ulimitNames.has(name)) throw invalid(`ContainerSpec: invalid ulimit type: ${name}`);
    if (hard !== -1 && (soft === -1 || soft > hard)) {
      throw invalid(
        `ContainerSpec: ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`,
      );
    }
  }
}

function validateDns(dns: ContainerSpec["dns"]): void {
  for (const server of dns?.nameservers ?? []) {
    if (parseIpv4(server) === null && !/^[0-9a-f.]*:[0-9a-f:.]*$/i.test(server)) {
      throw invalid(`ContainerSpec: invalid nameserver ${server}: not a valid IP address`);
    }
  }
}

function validateMounts(mounts: readonly Mount[]): void {
  const targets = new Set<string>();
  for (const mount of mounts) {
    if (mount.target === "")
      throw invalid("ContainerSpec: invalid mount config: field Target must not be empty");
    if (!mount.target.startsWith("/")) {
      throw invalid(
        `ContainerSpec: invalid mount target, must be an absolute path: ${mount.target}`,
      );
    }
    const target = cleanPath(mount.target);
    if (target === "/")
      throw invalid("ContainerSpec: invalid mount target: destination can't be '/'");
    if (targets.has(target)) throw invalid(`ContainerSpec: duplicate mount point: ${mount.target}`);
    targets.add(target);
    validateMountSource(mount);
  }
  validateImageMounts(mounts);
}

function validateMountSource(mount: Mount): void {
  switch (mount.kind) {
    case "bind":
      if (mount.source === null || !mount.source.startsWith("/")) {
        throw invalid(
          `ContainerSpec: invalid bind mount source, must be an absolute path: ${mount.source ?? ""}`,
        );
      }
      return;
    case "volume":
      if (mount.source?.startsWith("/")) {
        throw invalid(
          `ContainerSpec: invalid volume mount source, must not be an absolute path: ${mount.source}`,
        );
      }
      validateVolumeMount(mount);
      return;
    case "tmpfs":
      if (mount.source !== null)
        throw invalid("ContainerSpec: invalid tmpfs source, source must be empty");
      if ((mount.sizeBytes ?? 0) < 0) {
        throw invalid(`ContainerSpec: invalid tmpfs size ${mount.sizeBytes}: Must not be negative`);
      }
      return;
    case "image":
      return;
    default:
      mount.kind satisfies never;
  }
}

/**
 * Rejects a volume that no node could create. An anonymous volume is validated with a placeholder
 * name.
 */
function validateVolumeMount({ source, volume }: Mount): void {
  const { driver, spec } = volumeSpecForMount(source ?? "anonymous", volume);
  try {
    validateMountedVolume(driver, spec);
  } catch (error) {
    throw invalid(`ContainerSpec: ${errorMessage(error)}`);
  }
}

const namePattern = /^[a-zA-Z0-9](?:[\w-]*[a-zA-Z0-9])?$/;

/**
 * Corresponds to swarmkit's validateAnnotations. The length is checked first, so that the pattern
 * never runs on long input.
 */
function validateName(name: string): void {
  if (name === "") throw invalid("meta: name must be provided");
  if (name.length > nameLengthMax)
    throw invalid(`name must be ${nameLengthMax} characters or fewer`);
  if (!namePattern.test(name)) throw invalid("name must be valid as a DNS name component");
}

const domainPattern =
  /^[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)*(?::\d+)?$/;
const pathPartPattern = /^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*$/;
const tagPattern = /^\w[\w.-]{0,127}$/;
const digestPattern = /^sha256:[0-9a-f]{64}$/;
/** Maximum length of an image name, in characters (distribution/reference). */
const imageNameLengthMax = 255;

/**
 * Returns whether the text has the form `[domain/]path[:tag][@digest]` (distribution/reference
 * grammar).
 */
function isImageReference(text: string): boolean {
  if (/^[0-9a-f]{64}$/.test(text)) return false;
  const [nameAndTag = "", digest, extra] = text.split("@");
  if (extra !== undefined || (digest !== undefined && !digestPattern.test(digest))) return false;
  const colon = nameAndTag.lastIndexOf(":");
  const hasTag = colon > nameAndTag.lastIndexOf("/");
  if (hasTag && !tagPattern.test(nameAndTag.slice(colon + 1))) return false;
  const name = hasTag ? nameAndTag.slice(0, colon) : nameAndTag;
  if (name.length > imageNameLengthMax) return false;
  const parts = name.split("/");
  const [first = ""] = parts;
  const hasDomain =
    parts.length > 1 &&
    (/[.:]/.test(first) || first === "localhost" || first !== first.toLowerCase());
  if (hasDomain && !domainPattern.test(first)) return false;
  return (hasDomain ? parts.slice(1) : parts).every((part) => pathPartPattern.test(part));
}

/** The names from capabilities(7), and Docker's ALL. */
const capabilities = new Set(
  (
    "ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID " +
    "IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW " +
    "PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO " +
    "SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM"
  ).split(" "),
);
/** The ulimit names that Docker accepts. */
export const ulimitNames: ReadonlySet<string> = new Set(
  "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack".split(
    " ",
  ),
);

/**
 * Returns whether the text is a capability or `ALL`. The check is case-insensitive, and the `CAP_`
 * prefix is optional.
 */
export function isCapability(text: string): boolean {
  return capabilities.has(text.toUpperCase().replace(/^CAP_/, ""));
}

function invalid(text: string): ShoalError {
  return failure("invalid", `rpc error: code = InvalidArgument desc = ${text}`);
}
