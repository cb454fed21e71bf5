/** Faults of machines as values: how a command says them, how they are shown, and the switch's rules for them. */
import { failure } from "../../lib/errors.ts";

/** Packets between two places: `other` null stands for all other machines. The box itself always reaches a machine, to heal it. */
export interface Link {
  readonly machine: string;
  readonly other: string | null;
}

export type Fault = Link &
  (
    | { readonly kind: "partition" | "freeze" | "full-disk" | "failing-sync" }
    /** Lost are packets from `machine` to `other`; with `other` null those to `machine`. */
    | { readonly kind: "one-way" }
    | { readonly kind: "loss"; readonly percent: number }
    /** Each way. */
    | { readonly kind: "delay"; readonly delayMs: number; readonly jitterMs: number }
    /** Each way. */
    | { readonly kind: "bandwidth"; readonly kilobitsPerSecond: number }
    | { readonly kind: "clock"; readonly seconds: number }
  );
export type FaultKind = Fault["kind"];

/** Values that a kind takes, as help and errors show them. */
const usages: Readonly<Record<FaultKind, string>> = {
  partition: "",
  "one-way": "",
  loss: " PERCENT%",
  delay: " TIME [JITTER]",
  bandwidth: " RATE",
  freeze: "",
  "full-disk": "",
  "failing-sync": "",
  clock: " +TIME|-TIME",
};
/** Kinds that a link between two machines can have. */
const linkKinds: readonly FaultKind[] = ["partition", "one-way", "loss", "bandwidth"];
/** Longest delay of a packet. */
const delayMsMax = 60_000;

/** Reads the words behind the machine's name. Throws `invalid` with what the kind takes. */
export function parseFault(link: Link, words: readonly string[]): Fault {
  const [name = "", ...values] = words;
  if (!isKind(name)) {
    const known = Object.keys(usages).join(", ");
    throw failure("invalid", `unknown fault ${JSON.stringify(name)}: known are ${known}`);
  }
  if (link.other !== null && !linkKinds.includes(name)) {
    throw failure(
      "invalid",
      `fault ${name} is one of a machine, not of a link: say its name instead of --between`,
    );
  }
  const fault = withValues(link, name, values);
  if (fault === null) {
    const said = values.length === 0 ? "nothing" : JSON.stringify(values.join(" "));
    throw failure("invalid", `fault ${name}: say "${name}${usages[name]}", not ${said}`);
  }
  return fault;
}

function isKind(name: string): name is FaultKind {
  return Object.hasOwn(usages, name);
}

function withValues(link: Link, kind: FaultKind, values: readonly string[]): Fault | null {
  const [first = "", second] = values;
  if (values.length > (kind === "delay" ? 2 : usages[kind] === "" ? 0 : 1)) return null;
  switch (kind) {
    case "loss": {
      const percent = Number(/^(\d{1,3})%?$/.exec(first)?.[1] ?? Number.NaN);
      return percent >= 1 && percent <= 100 ? { ...link, kind, percent } : null;
    }
    case "delay": {
      const delayMs = timeMs(first);
      const jitterMs = second === undefined ? 0 : timeMs(second);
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
    case "clock": {
      const ms = /^[+-]/.test(first) ? timeMs(first.slice(1)) : null;
      if (ms === null || ms < 1_000) return null;
      return { ...link, kind, seconds: Math.round(ms / 1_000) * (first.startsWith("-") ? -1 : 1) };
    }
    default:
      return { ...link, kind };
  }
}

/** Milliseconds of `50ms`, `2s`, `5m` or `1h`. */
function timeMs(text: string): number | null {
  const match = /^(\d{1,9})(ms|s|m|h)$/.exec(text);
  if (match === null) return null;
  return Number(match[1]) * ({ ms: 1, s: 1_000, m: 60_000, h: 3_600_000 }[match[2] ?? ""] ?? 0);
}

/** The words of a command that makes this fault. */
export function faultText(fault: Fault): string {
  switch (fault.kind) {
    case "loss":
      return `loss ${fault.percent}%`;
    case "delay":
      return `delay ${fault.delayMs}ms${fault.jitterMs === 0 ? "" : ` ${fault.jitterMs}ms`}`;
    case "bandwidth":
      return `bandwidth ${fault.kilobitsPerSecond}kbit`;
    case "clock":
      return `clock ${fault.seconds < 0 ? "" : "+"}${fault.seconds}s`;
    default:
      return fault.kind;
  }
}

/** The list with `fault` in it: a second one of a kind on the same link replaces the first. */
export function addFault(faults: readonly Fault[], fault: Fault): readonly Fault[] {
  const isSame = (one: Fault): boolean =>
    one.kind === fault.kind && one.machine === fault.machine && one.other === fault.other;
  return [...faults.filter((one) => !isSame(one)), fault];
}

/** Name of the switch's port that leads to this box. */
export const boxPort = "box";
const table = "bridge shoal_faults";

/**
 * The nftables script for the switch that makes exactly these faults, in one transaction. `port` names a machine's port.
 * Faults that rules cannot make (delay, and those of a machine itself) are left out.
 */
export function switchRules(
  faults: readonly Fault[],
  port: (machine: string) => string | null,
): string {
  const rules = faults.flatMap((fault) => {
    const verdict = verdictOf(fault);
    const here = port(fault.machine);
    const there = fault.other === null ? null : port(fault.other);
    if (verdict === null || here === null || (fault.other !== null && there === null)) return [];
    const others = there === null ? `!= "${boxPort}"` : `"${there}"`;
    const out = `iifname "${here}" oifname ${others} ${verdict}`;
    const back = `iifname ${others} oifname "${here}" ${verdict}`;
    if (fault.kind !== "one-way") return [out, back];
    return [there === null ? back : out];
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

function verdictOf(fault: Fault): string | null {
  switch (fault.kind) {
    case "partition":
    case "one-way":
      return "drop";
    case "loss":
      return `numgen random mod 100 < ${fault.percent} drop`;
    case "bandwidth": {
      const bytes = fault.kilobitsPerSecond * 125;
      // A packet between namespaces has up to 64 KiB: less would let none through.
      const burst = Math.max(128 * 1024, Math.ceil(bytes / 10));
      return `limit rate over ${bytes} bytes/second burst ${burst} bytes drop`;
    }
    default:
      return null;
  }
}
