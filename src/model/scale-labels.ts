/** The grammar of the labels `shoal.scale` and `shoal.scale.*`. */
import { parseIpv4 } from "../lib/ipv4.ts";
import { featureLevels } from "./feature-level.ts";
import { allowedSubnets, parseHostName } from "./http-labels.ts";
import { type LabelDefinition, label } from "./label-definition.ts";
import { durationMs, integer, type LabelParser } from "./label-parsers.ts";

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

export interface ScaleLabelValues {
  scale: ScaleRange | null;
  scaleConnections: number | null;
  scaleCpu: CpuTarget | null;
  scaleDownAfter: number;
  scaleIdle: number;
  scaleIgnore: readonly string[] | null;
  scalePerTask: number | null;
  scaleQueue: QueueAddress | null;
  scaleRequests: number | null;
}

export const scaleReplicasMax = 10_000;
const targetMin = 0.01;
const targetMax = 1_000_000;
const windowMsMin = 10_000;
const dayMs = 86_400_000;

const range: LabelParser<ScaleRange> = {
  expected: `MIN-MAX, such as 2-10, where MAX is at least 1, at least MIN and at most ${scaleReplicasMax}`,
  parse(text) {
    const [, min = Number.NaN, max = 0] = /^(\d{1,5})-(\d{1,5})$/.exec(text)?.map(Number) ?? [];
    return min <= max && max >= 1 && max <= scaleReplicasMax ? { min, max } : undefined;
  },
};

const target: LabelParser<number> = {
  expected: `a number from ${targetMin} to ${targetMax}`,
  parse(text) {
    const value = /^\d{1,7}(\.\d{1,3})?$/.test(text) ? Number(text) : 0;
    return value >= targetMin && value <= targetMax ? value : undefined;
  },
};

const cpuTarget: LabelParser<CpuTarget> = {
  expected:
    "a percentage of the CPU reservation from 1% to 1000%, or a number of cores such as 0.5",
  parse(text) {
    const isPercent = text.endsWith("%");
    const value = isPercent ? integer(1, 1_000).parse(text.slice(0, -1)) : target.parse(text);
    return value === undefined ? undefined : { value, isPercent };
  },
};

const queueAddress: LabelParser<QueueAddress> = {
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

function durationUpTo(msMax: number, expected: string): LabelParser<number> {
  return {
    expected,
    parse(text) {
      const ms = durationMs.parse(text) ?? 0;
      return ms >= windowMsMin && ms <= msMax ? ms : undefined;
    },
  };
}

export const scaleLabels: {
  readonly [N in keyof ScaleLabelValues]: LabelDefinition<ScaleLabelValues[N]>;
} = {
  scale: option("shoal.scale", range, null),
  scaleConnections: option("shoal.scale.connections", target, null),
  scaleCpu: option("shoal.scale.cpu", cpuTarget, null),
  scaleDownAfter: option(
    "shoal.scale.down-after",
    durationUpTo(dayMs, "a duration from 10s to 24h, such as 5m"),
    300_000,
  ),
  scaleIdle: option(
    "shoal.scale.idle",
    durationUpTo(30 * dayMs, "a duration from 10s to 30d, such as 15m"),
    900_000,
  ),
  scaleIgnore: option("shoal.scale.ignore", allowedSubnets, null),
  scalePerTask: option("shoal.scale.per-task", target, null),
  scaleQueue: option("shoal.scale.queue", queueAddress, null),
  scaleRequests: option("shoal.scale.requests", target, null),
};

function option<T>(
  key: string,
  parser: LabelParser<NonNullable<NoInfer<T>>>,
  fallback: NoInfer<T>,
): LabelDefinition<T> {
  return label<T>({
    key,
    targets: ["service"],
    parser,
    fallback,
    change: "live",
    level: featureLevels.scaling,
    withOlderManager: "refused",
    nodeLevel: null,
  });
}
