/** Which health check a container has: the service's over the image's, as docker merges them. */
import { nsPerMs } from "../../lib/clock.ts";
import type { HealthConfig } from "../../model/task.ts";
import type { NativeHealthcheck } from "../../wire/native.ts";

/** The health check of a service, completed by its image's; null: none. */
export function healthcheckOf(
  own: HealthConfig | null,
  image: HealthConfig | null,
): HealthConfig | null {
  const merged =
    own === null || image === null
      ? (own ?? image)
      : {
          test: own.test.length > 0 ? own.test : image.test,
          intervalNs: own.intervalNs || image.intervalNs,
          timeoutNs: own.timeoutNs || image.timeoutNs,
          startPeriodNs: own.startPeriodNs || image.startPeriodNs,
          startIntervalNs: own.startIntervalNs || image.startIntervalNs,
          retries: own.retries || image.retries,
        };
  return merged === null || merged.test.length === 0 ? null : merged;
}

/** The check in the native core's words; null when there is nothing to execute. */
export function nativeHealthcheck(
  config: HealthConfig | null,
  shell: readonly string[] = ["/bin/sh", "-c"],
): NativeHealthcheck | null {
  const [kind = "NONE", ...words] = config?.test ?? [];
  // Docker runs no check of a kind that it does not know; an image may name one.
  if (config === null || words.length === 0 || !["CMD", "CMD-SHELL"].includes(kind)) return null;
  const ms = (ns: number) => Math.ceil(ns / nsPerMs);
  return {
    test: kind === "CMD" ? ["CMD", ...words] : ["CMD", ...shell, ...words],
    intervalMs: ms(config.intervalNs),
    timeoutMs: ms(config.timeoutNs),
    startPeriodMs: ms(config.startPeriodNs),
    startIntervalMs: ms(config.startIntervalNs),
    retries: config.retries,
  };
}
