/** The health and readiness checks that a node makes with `shoal-core probe`. */
import { nsPerMs } from "../lib/clock.ts";
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import type { ProbeAddress } from "./probe-address.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec, Mount } from "./task.ts";

/** The path of the core's executable in a container with `shoal.health`. */
const probeTarget = "/sbin/shoal-probe";
const nsPerSecond = 1_000 * nsPerMs;
const readinessIntervalMsMin = 100;
/** A shorter interval does not shorten the time that a response may take. */
const readinessTimeoutMsMin = 1_000;

export interface ReadinessProbe {
  readonly address: ProbeAddress;
  readonly intervalMs: number;
}

export function readReadinessProbe(labels: Labels): ReadinessProbe | null {
  const address = readLabel(shoalLabels.ready, labels);
  return address && { address, intervalMs: readLabel(shoalLabels.readyInterval, labels) };
}

/** Returns the core's arguments for watching the container whose main process is `pid`. */
export function readinessArguments({ address, intervalMs }: ReadinessProbe, pid: number): string[] {
  const timeoutMs = Math.max(intervalMs, readinessTimeoutMsMin);
  return [...probeArguments(address, timeoutMs), String(pid), String(Math.ceil(intervalMs))];
}

/** Makes `shoal.health` the container's health check. The spec's timing applies to it. */
export function withHealthProbe(
  spec: ContainerSpec,
  labels: Labels,
  corePath: string,
): ContainerSpec {
  const address = readLabel(shoalLabels.health, labels);
  if (address === null) return spec;
  const timeoutNs = spec.health?.timeoutNs || 5 * nsPerSecond;
  // The probe gives up before it is killed, so that it can print the reason.
  const probe = probeArguments(address, (0.9 * timeoutNs) / nsPerMs);
  const health = {
    test: ["CMD", probeTarget, ...probe],
    intervalNs: spec.health?.intervalNs || 10 * nsPerSecond,
    timeoutNs,
    startPeriodNs: spec.health?.startPeriodNs || 60 * nsPerSecond,
    startIntervalNs: spec.health?.startIntervalNs || nsPerSecond,
    retries: spec.health?.retries || 3,
  };
  const mount: Mount = {
    kind: "bind",
    source: corePath,
    target: probeTarget,
    readOnly: true,
    propagation: "rprivate",
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: null,
  };
  return { ...spec, health, mounts: [...spec.mounts, mount] };
}

export function isHealthProbe(test: readonly string[]): boolean {
  return test[1] === probeTarget;
}

/** Throws ShoalError("invalid") if a probe's label could not take effect. */
export function validateProbes({ labels, mode, task }: ServiceSpec): void {
  const { health, ready, readyInterval } = shoalLabels;
  const refuseIf = (label: Parameters<typeof labelText>[0], isWrong: boolean, reason: string) => {
    const text = labelText(label, labels);
    if (text !== undefined && isWrong) throw invalidLabel(label.key, text, reason);
  };
  refuseIf(
    health,
    (task.container.health?.test.length ?? 0) > 0,
    "the service also sets or disables a health check command; remove one of them",
  );
  refuseIf(ready, mode.kind.endsWith("job"), "the tasks of a job have no readiness");
  refuseIf(readyInterval, readLabel(ready, labels) === null, "it requires shoal.ready");
  refuseIf(
    readyInterval,
    readLabel(readyInterval, labels) < readinessIntervalMsMin,
    `the minimum is ${readinessIntervalMsMin}ms`,
  );
}

function probeArguments({ protocol, port, path }: ProbeAddress, timeoutMs: number): string[] {
  return ["probe", protocol, String(port), path, String(Math.ceil(timeoutMs))];
}
