/**
 * Determines a container's health check. As in Docker, the settings in the spec override those in
 * the image.
 */
import { nsPerMs } from "../../lib/clock.ts";
import type { HealthConfig } from "../../model/task.ts";
import type { NativeHealthcheck } from "../../wire/native.ts";

/**
 * Merges the spec's health check with the image's, field by field. Returns null if there is no
 * check.
 */
export function mergeHealthcheck(
  spec: HealthConfig | null,
  image: HealthConfig | null,
): HealthConfig | null {
  const merged =
    spec === null || image === null
      ? (spec ?? image)
      : {
          test: spec.test.length > 0 ? spec.test : image.test,
          intervalNs: spec.intervalNs || image.intervalNs,
          timeoutNs: spec.timeoutNs || image.timeoutNs,
          startPeriodNs: spec.startPeriodNs || image.startPeriodNs,
          startIntervalNs: spec.startIntervalNs || image.startIntervalNs,
          retries: spec.retries || image.retries,
        };
  return merged === null || merged.test.length === 0 ? null : merged;
}

/** Converts a health check to the core's format. Returns null if there is no command to run. */
export function nativeHealthcheck(
  config: HealthConfig | null,
  shell: readonly string[] = ["/bin/sh", "-c"],
): NativeHealthcheck | null {
  const [kind = "NONE", ...args] = config?.test ?? [];
  // An image may specify an unknown test type. Docker runs no check in that case.
  if (config === null || args.length === 0 || !["CMD", "CMD-SHELL"].includes(kind)) return null;
  const toMs = (ns: number) => Math.ceil(ns / nsPerMs);
  return {
    test: kind === "CMD" ? ["CMD", ...args] : ["CMD", ...shell, ...args],
    intervalMs: toMs(config.intervalNs),
    timeoutMs: toMs(config.timeoutNs),
    startPeriodMs: toMs(config.startPeriodNs),
    startIntervalMs: toMs(config.startIntervalNs),
    retries: config.retries,
  };
}
