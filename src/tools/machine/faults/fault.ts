/** Parses and formats machine faults, and generates the switch's nftables rules for them. */
import { posix } from "node:path";
import { failure } from "../../../lib/errors.ts";

/**
 * Identifies the traffic between `machine` and `other`. If `other` is null, it covers the traffic
 * between `machine` and all other machines. Traffic from the host is never affected, so that the
 * host can heal the fault.
 */
export interface Link {
  readonly machine: string;
  readonly other: string | null;
}

export type Fault = Link &
  (
    | { readonly kind: "partition" | "freeze" | "full-disk" | "failing-sync" }
    | { readonly kind: "no-inodes" | "read-only-disk" | "no-pids" | "memory-pressure" }
    /** `delayMs` is the time that the disk needs to write one block. */
    | { readonly kind: "slow-disk"; readonly delayMs: number }
    | { readonly kind: "dead-mount"; readonly path: string }
    /**
     * Drops packets from `machine` to `other`. If `other` is null, it drops packets to `machine`.
     */
    | { readonly kind: "one-way" }
    | { readonly kind: "no-udp" }
    /** Drops IP packets that are larger than `bytes`, and sends no ICMP error. */
    | { readonly kind: "mtu"; readonly bytes: number }
    /** Happens once, so it is neither listed nor healed. */
    | { readonly kind: "new-address" }
    | { readonly kind: "loss"; readonly percent: number }
    /** Applies to each direction. */
    | { readonly kind: "delay"; readonly delayMs: number; readonly jitterMs: number }
    /** Applies to each direction. */
    | { readonly kind: "bandwidth"; readonly kilobitsPerSecond: number }
    | { readonly kind: "clock"; readonly seconds: number }
  );
export type FaultKind = Fault["kind"];

/** The arguments of each kind, as shown in help and error messages. */
const usages: Readonly<Record<FaultKind, string>> = {
  partition: "",
  "one-way": "",
  loss: " PERCENT%",
  delay: " TIME [JITTER]",
  bandwidth: " RATE",
  "no-udp": "",
  mtu: " BYTES",
  "new-address": "",
  freeze: "",
  "full-disk": "",
  "no-inodes": "",
  "read-only-disk": "",
  "slow-disk": " [TIME]",
  "failing-sync": "",
  "no-pids": "",
  "memory-pressure": "",
  "dead-mount": " /PATH",
  clock: " +TIME|-TIME",
};
/**
 * The kinds that are implemented by switch rules. They can apply to a link between two machines,
 * and persist while a machine is off.
 */
export const ruleKinds: readonly FaultKind[] = [
  ...(["partition", "one-way", "loss", "bandwidth", "no-udp", "mtu"] as const),
];
/** The smallest packet that every IPv4 host accepts. */
const mtuBytesMin = 576;
/** The machines' interfaces have an MTU of 1,500 bytes. */
const mtuBytesMax = 1_499;
/** The maximum delay of a packet or a disk write. */
const delayMsMax = 60_000;
/** A clock that is further behind would be before 1970. */
const clockOffsetMsMax = 50 * 365 * 86_400_000;

/** Parses the arguments that follow the machine name. Throws `invalid` with the expected syntax. */
export function parseFault(link: Link, args: readonly string[]): Fault {
  const [name = "", ...values] = args;
  if (!isKind(name)) {
    const supportedKinds = Object.keys(usages).join(", ");
    throw failure(
      "invalid",
      `unknown fault ${JSON.stringify(name)}: the supported faults are ${supportedKinds}`,
    );
  }
  if (link.other !== null && !ruleKinds.includes(name)) {
    throw failure(
      "invalid",
      `fault ${name} applies to a machine, not to a link: specify a machine name instead of --between`,
    );
  }
  const fault = parseArguments(link, name, values);
  if (fault === null) {
    const actual = values.length === 0 ? "nothing" : JSON.stringify(values.join(" "));
    throw failure("invalid", `fault ${name}: expected "${name}${usages[name]}", not ${actual}`);
  }
  return fault;
}

function isKind(name: string): name is FaultKind {
  return Object.hasOwn(usages, name);
}

function parseArguments(link: Link, kind: FaultKind, values: readonly string[]): Fault | null {
  const [first = "", second] = values;
  if (values.length > (kind === "delay" ? 2 : usages[kind] === "" ? 0 : 1)) return null;
  switch (kind) {
    case "loss": {
      const percent = Number(/^(\d{1,3})%?$/.exec(first)?.[1] ?? Number.NaN);
      return percent >= 1 && percent <= 100 ? { ...link, kind, percent } : null;
    }
    case "delay": {
      const delayMs = parseDurationMs(first);
      const jitterMs = second === undefined ? 0 : parseDurationMs(second);
      if (delayMs === null || jitterMs === null) return null;
      if (delayMs === 0 || delayMs > delayMsMax || jitterMs > delayMs) return null;
      return { ...link, kind, delayMs, jitterMs };
    }
    case "bandwidth": {
      const [, number = "", unit = ""] = /^(\d+(?:\.\d+)?)([kmg])bit$/i.exec(first) ?? [];
      const scale = { k: 1, m: 1_000, g: 1_000_000 }[unit.toLowerCase()] ?? 0;
      const kilobitsPerSecond = Math.round(Number(number) * scale);
      return kilobitsPerSecond >= 8 ? { ...link, kind, kilobitsPerSecond } : null;
    }
    case "mtu": {
      const bytes = /^\d{1,4}$/.test(first) ? Number(first) : 0;
      if (bytes >= mtuBytesMin && bytes <= mtuBytesMax) return { ...link, kind, bytes };
      throw failure(
        "invalid",
        `fault mtu: expected "mtu BYTES" with a size from ${mtuBytesMin} to ${mtuBytesMax}, not ${JSON.stringify(first)}`,
      );
    }
    case "slow-disk": {
      const delayMs = parseDurationMs(values[0] ?? "3s") ?? 0;
      return delayMs > 0 && delayMs <= delayMsMax ? { ...link, kind, delayMs } : null;
    }
    case "dead-mount":
      return /^\/.+$/.test(first) ? { ...link, kind, path: posix.resolve(first) } : null;
    case "clock": {
      const ms = /^[+-]/.test(first) ? parseDurationMs(first.slice(1)) : null;
      if (ms === null || ms < 1_000 || ms > clockOffsetMsMax) return null;
      return { ...link, kind, seconds: Math.round(ms / 1_000) * (first.startsWith("-") ? -1 : 1) };
    }
    default:
      return { ...link, kind };
  }
}

/** Parses a duration such as `50ms`, `2s`, `5m`, `1h` or `90d` into milliseconds. */
function parseDurationMs(text: string): number | null {
  const match = /^(\d{1,9})(ms|s|m|h|d)$/.exec(text);
  if (match === null) return null;
  const unitMs = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }[match[2] ?? ""];
  return Number(match[1]) * (unitMs ?? 0);
}

/** Formats a fault as the command arguments that would inject it. */
export function faultText(fault: Fault): string {
  switch (fault.kind) {
    case "loss":
      return `loss ${fault.percent}%`;
    case "delay":
      return `delay ${fault.delayMs}ms${fault.jitterMs === 0 ? "" : ` ${fault.jitterMs}ms`}`;
    case "bandwidth":
      return `bandwidth ${fault.kilobitsPerSecond}kbit`;
    case "mtu":
      return `mtu ${fault.bytes}`;
    case "slow-disk":
      return `slow-disk ${fault.delayMs}ms`;
    case "dead-mount":
      return `dead-mount ${fault.path}`;
    case "clock": {
      const days = fault.seconds / 86_400;
      const offset = Number.isInteger(days) ? `${days}d` : `${fault.seconds}s`;
      return `clock ${fault.seconds < 0 ? "" : "+"}${offset}`;
    }
    default:
      return fault.kind;
  }
}

/** Returns the list with `fault` added. It replaces any fault of the same kind in the same place. */
export function addFault(faults: readonly Fault[], fault: Fault): readonly Fault[] {
  return [...faults.filter((existing) => !isSameFault(existing, fault)), fault];
}

/** Returns whether two faults have the same kind, link and path. */
export function isSameFault(a: Fault, b: Fault): boolean {
  const pathOf = (fault: Fault): string => (fault.kind === "dead-mount" ? fault.path : "");
  return (
    a.kind === b.kind && a.machine === b.machine && a.other === b.other && pathOf(a) === pathOf(b)
  );
}

/** The name of the switch port that connects to this host. */
export const hostPort = "box";
const table = "bridge shoal_faults";

/**
 * Returns an nftables script that atomically replaces the switch's rules with the rules for
 * `faults`. `getPort` returns a machine's port name. Delays and machine-level faults do not use
 * rules and are skipped.
 */
export function switchRules(
  faults: readonly Fault[],
  getPort: (machine: string) => string | null,
): string {
  const rules = faults.flatMap((fault) => {
    const verdict = getVerdict(fault);
    const machinePort = getPort(fault.machine);
    const otherPort = fault.other === null ? null : getPort(fault.other);
    if (verdict === null || machinePort === null || (fault.other !== null && otherPort === null))
      return [];
    const peerMatch = otherPort === null ? `!= "${hostPort}"` : `"${otherPort}"`;
    const outbound = `iifname "${machinePort}" oifname ${peerMatch} ${verdict}`;
    const inbound = `iifname ${peerMatch} oifname "${machinePort}" ${verdict}`;
    if (fault.kind !== "one-way") return [outbound, inbound];
    return [otherPort === null ? inbound : outbound];
  });
  return [
    `table ${table}`,
    `delete table ${table}`,
    ...(rules.length === 0
      ? []
      : [
          `table ${table} {`,
          "chain forward {",
          "type filter hook forward priority 0; policy accept;",
          ...rules,
          "}",
          "}",
        ]),
    "",
  ].join("\n");
}

function getVerdict(fault: Fault): string | null {
  switch (fault.kind) {
    case "partition":
    case "one-way":
      return "drop";
    case "no-udp":
      return "meta l4proto udp drop";
    case "mtu":
      return `meta length > ${fault.bytes} drop`;
    case "loss":
      return `numgen random mod 100 < ${fault.percent} drop`;
    case "bandwidth": {
      const bytes = fault.kilobitsPerSecond * 125;
      // A packet between namespaces can be up to 64 KiB, and a smaller burst would drop all such
      // packets.
      const burst = Math.max(128 * 1024, Math.ceil(bytes / 10));
      return `limit rate over ${bytes} bytes/second burst ${burst} bytes drop`;
    }
    default:
      return null;
  }
}
