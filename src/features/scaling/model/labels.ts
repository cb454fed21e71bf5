/** The labels of autoscaling. */

import { parseIpv4 } from "../../../lib/ipv4.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import { parseHostName } from "../../http/model/label-parsers.ts";
import { scaleReplicasMax } from "./limits.ts";

export interface ScaleRange {
  /** With 0, the service sleeps while it is idle. */
  readonly min: number;
  readonly max: number;
}

export interface CpuTarget {
  readonly value: number;
  /** True if `value` is a percentage of the reservation instead of a number of cores. */
  readonly isPercent: boolean;
}

/** An HTTP address that returns the length of a queue. */
export interface QueueAddress {
  readonly host: string;
  readonly port: number;
  readonly path: string;
}

const targetMin = 0.01;
const targetMax = 1_000_000;

const range: parse.LabelParser<ScaleRange> = {
  expected: `MIN-MAX, such as 2-10, where MAX is at least 1, at least MIN and at most ${scaleReplicasMax}`,
  parse(text) {
    const [, min = Number.NaN, max = 0] = /^(\d{1,5})-(\d{1,5})$/.exec(text)?.map(Number) ?? [];
    return min <= max && max >= 1 && max <= scaleReplicasMax ? { min, max } : undefined;
  },
};

const target: parse.LabelParser<number> = {
  expected: `a number from ${targetMin} to ${targetMax}`,
  parse(text) {
    const value = /^\d{1,7}(\.\d{1,3})?$/.test(text) ? Number(text) : 0;
    return value >= targetMin && value <= targetMax ? value : undefined;
  },
};

const cpuTarget: parse.LabelParser<CpuTarget> = {
  expected:
    "a percentage of the CPU reservation from 1% to 1000%, or a number of cores such as 0.5",
  parse(text) {
    const isPercent = text.endsWith("%");
    const value = isPercent ? parse.integer(1, 1_000).parse(text.slice(0, -1)) : target.parse(text);
    return value === undefined ? undefined : { value, isPercent };
  },
};

const queueAddress: parse.LabelParser<QueueAddress> = {
  expected: "http://NAME:PORT/PATH, such as http://stats:9000/depth",
  parse(text) {
    const [, host, portText = "80", path = "/"] =
      /^http:\/\/([\w.-]{1,253})(?::(\d{1,5}))?(\/[!-~]{0,1023})?$/.exec(text) ?? [];
    const port = Number(portText);
    if (host === undefined || port < 1 || port > 65_535) return undefined;
    // The names of services contain underscores, which other host names must not.
    const isHost =
      parseHostName(host.replaceAll("_", "-")) !== undefined || parseIpv4(host) !== null;
    return isHost ? { host, port, path } : undefined;
  },
};

const common = {
  targets: ["service"],
  change: "live",
  level: featureLevels.scaling,
  withOlderManager: "refused",
  nodeLevel: null,
} as const;

export const scale: LabelDefinition<ScaleRange | null> = label({
  ...common,
  key: "shoal.scale",
  parser: range,
  default: null,
  // Quotas count the maximum of the range.
  access: "free",
  values: "MIN-MAX, such as `2-10`",
  effect:
    "[Scales the service automatically](../operate/scaling.md) within this range. With the minimum 0, it [sleeps](../operate/sleep.md) while it is idle.",
});

export const scaleConnections: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.scale.connections",
  parser: target,
  default: null,
  access: "free",
  values: "a number, such as `100`",
  effect: "The open connections that one task should have.",
});

export const scaleCpu: LabelDefinition<CpuTarget | null> = label({
  ...common,
  key: "shoal.scale.cpu",
  parser: cpuTarget,
  default: null,
  access: "free",
  values: "a percentage of the reservation such as `70%`, or cores such as `0.5`",
  effect: "The CPU that one task should use.",
});

export const scaleDownAfter: LabelDefinition<number> = label({
  ...common,
  key: "shoal.scale.down-after",
  parser: parse.durationBetween("10s", "24h", "5m"),
  default: "5m",
  access: "free",
  values: "a duration from `10s` to `24h`",
  effect: "How long the load must be low before the service shrinks.",
});

export const scalePerTask: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.scale.per-task",
  parser: target,
  default: null,
  access: "free",
  values: "a number, such as `30`",
  effect: "The queue length that one task can handle.",
});

export const scaleQueue: LabelDefinition<QueueAddress | null> = label({
  ...common,
  key: "shoal.scale.queue",
  parser: queueAddress,
  default: null,
  // The address is read from a task's network namespace, so it reaches only what the task reaches.
  access: "free",
  values: "an address such as `http://stats:9000/depth`",
  effect: "[Scales by the number](scaling.md#scale-by-a-queue) that this address returns.",
});

export const scaleRequests: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.scale.requests",
  parser: target,
  default: null,
  access: "free",
  values: "a number, such as `20`",
  effect: "The HTTP requests that one task should have in flight.",
});
