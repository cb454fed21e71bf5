/** `RUN --mount`: what a command sees besides its image, and leaves no trace of in it. */
import { Refusal } from "./parse-error.ts";

export interface RunMount {
  readonly type: "bind" | "cache" | "tmpfs" | "secret" | "ssh";
  /** A stage or an image; null: the context, or an empty cache. */
  readonly from: string | null;
  readonly source: string;
  /** Empty: where the type has its usual place. */
  readonly target: string;
  readonly readOnly: boolean;
  /** Of a cache or a secret; empty: the target's name. */
  readonly id: string;
  readonly sharing: "shared" | "private" | "locked";
  readonly isRequired: boolean;
  /** Of tmpfs, in bytes; null: the kernel's. */
  readonly sizeBytes: number | null;
  readonly mode: number | null;
  readonly uid: number;
  readonly gid: number;
  /** The variable that holds a secret; null: none. */
  readonly env: string | null;
}

const types = ["bind", "cache", "tmpfs", "secret", "ssh"] as const;
const aliases: Readonly<Record<string, string>> = {
  src: "source",
  dst: "target",
  destination: "target",
  ro: "readonly",
  rw: "readwrite",
};
const keys = new Set(
  "type from source target readonly readwrite id sharing required size mode uid gid env".split(" "),
);
/** Keys that alone mean true. */
const switches = new Set(["readonly", "readwrite", "required"]);

/** Reads `type=cache,target=/x,…`; `expand` replaces variables. Throws a Refusal in BuildKit's words. */
export function readRunMount(text: string, expand: (word: string) => string): RunMount {
  const fields = new Map<string, string>();
  for (const field of splitFields(text)) {
    const equals = field.indexOf("=");
    const given = (equals < 0 ? field : field.slice(0, equals)).toLowerCase();
    const name = aliases[given] ?? given;
    if (!keys.has(name)) throw new Refusal(`unexpected key '${given}' in '${field}'`);
    if (equals < 0 && !switches.has(name)) {
      throw new Refusal(`invalid field '${field}' must be a key=value pair`);
    }
    fields.set(name, equals < 0 ? "true" : expand(field.slice(equals + 1)));
  }
  const type = types.find((one) => one === (fields.get("type") ?? "bind"));
  if (type === undefined) throw new Refusal(`unsupported mount type "${fields.get("type")}"`);
  const target = fields.get("target") ?? "";
  if (target === "" && (type === "bind" || type === "cache" || type === "tmpfs")) {
    throw new Refusal(`invalid mount target: ${type} mounts need one`);
  }
  const sharing = fields.get("sharing") ?? "shared";
  if (sharing !== "shared" && sharing !== "private" && sharing !== "locked") {
    throw new Refusal(`unsupported sharing value "${sharing}"`);
  }
  const isOn = (name: string) => switchOf(name, fields.get(name));
  const writable = isOn("readwrite") ?? (isOn("readonly") === null ? null : !isOn("readonly"));
  return {
    type,
    from: fields.get("from") ?? null,
    source: fields.get("source") ?? "",
    target,
    readOnly: !(writable ?? type !== "bind"),
    id: fields.get("id") ?? "",
    sharing,
    isRequired: isOn("required") ?? false,
    sizeBytes: sizeOf(fields.get("size")),
    mode: numberOf("mode", fields.get("mode"), 8),
    uid: numberOf("uid", fields.get("uid"), 10) ?? 0,
    gid: numberOf("gid", fields.get("gid"), 10) ?? 0,
    env: fields.get("env") ?? null,
  };
}

/** Fields of one CSV line: quotes around a field keep its commas. */
function splitFields(text: string): readonly string[] {
  const fields = text.match(/(?:"(?:""|[^"])*"|[^",]+)+/g) ?? [];
  return fields.map((field) => field.replace(/^"([\s\S]*)"$/, "$1").replaceAll('""', '"'));
}

function switchOf(name: string, value: string | undefined): boolean | null {
  if (value === undefined) return null;
  if (/^(true|1|t)$/i.test(value)) return true;
  if (/^(false|0|f)$/i.test(value)) return false;
  throw new Refusal(`invalid value for ${name}: ${value}`);
}

function numberOf(name: string, value: string | undefined, base: 8 | 10): number | null {
  if (value === undefined) return null;
  if (!(base === 8 ? /^[0-7]{1,5}$/ : /^\d{1,10}$/).test(value)) {
    throw new Refusal(`invalid value ${value} for ${name}`);
  }
  return Number.parseInt(value, base);
}

function sizeOf(value: string | undefined): number | null {
  if (value === undefined) return null;
  const [, count, unit = ""] = /^(\d{1,15})\s*([kmgt]?)i?b?$/i.exec(value) ?? [];
  if (count === undefined) throw new Refusal(`invalid value for size: ${value}`);
  return Number(count) * 1024 ** " kmgt".indexOf(unit.toLowerCase() || " ");
}
