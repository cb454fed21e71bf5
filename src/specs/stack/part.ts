/** A part of a stack file with the place where it stands, for messages in docker's words. */
import { failure, type ShoalError } from "../../lib/errors.ts";
import { formatScalar, type YamlScalar, YamlTimestamp } from "../../lib/yaml-scalars.ts";
import { goDurationNs, labelMap, ramBytes, shellWords } from "../values.ts";

export type Dict = Readonly<Record<string, unknown>>;

export function isDict(value: unknown): value is Dict {
  if (typeof value !== "object" || value === null) return false;
  return !Array.isArray(value) && !(value instanceof YamlTimestamp);
}

/** Reads one value. What is not there reads as "", 0, false, or an empty list; what is of another kind throws `invalid`. */
export class Part {
  readonly value: unknown;
  /** As `services.web.ports.0`. */
  readonly where: string;

  constructor(value: unknown, where: string) {
    this.value = value;
    this.where = where;
  }

  get isSet(): boolean {
    return this.value !== undefined && this.value !== null;
  }

  at(key: string): Part {
    const { value } = this;
    const inner = isDict(value) && Object.hasOwn(value, key) ? value[key] : undefined;
    return new Part(inner, `${this.where}.${key}`);
  }

  wrong(why: string): ShoalError {
    return failure("invalid", `${this.where}${why.startsWith(":") ? "" : " "}${why}`);
  }

  entries(): [string, Part][] {
    if (!this.isSet) return [];
    if (!isDict(this.value)) throw this.wrong("must be a mapping");
    return Object.keys(this.value).map((key) => [key, this.at(key)]);
  }

  list(): Part[] {
    if (!this.isSet) return [];
    if (!Array.isArray(this.value)) throw this.wrong("must be a list");
    return this.value.map((one: unknown, index) => new Part(one, `${this.where}.${index}`));
  }

  text(): string {
    if (!this.isSet) return "";
    if (isDict(this.value) || Array.isArray(this.value)) throw this.wrong("must be a string");
    return formatScalar(this.value as NonNullable<YamlScalar>);
  }

  /** Null when it is not there. */
  numberOrNull(): number | null {
    const text = this.text();
    if (text === "") return null;
    const number = Number(text);
    if (Number.isNaN(number)) throw this.wrong("must be a number");
    return number;
  }

  flag(): boolean {
    const text = this.text();
    if (!["", "true", "false"].includes(text)) throw this.wrong("must be a boolean");
    return text === "true";
  }

  /** Nanoseconds; null when it is not there. */
  duration(): number | null {
    const text = this.text();
    if (text === "") return null;
    const ns = goDurationNs(text);
    if (ns === null) throw this.wrong(`: ${JSON.stringify(text)} is no duration`);
    return ns;
  }

  bytes(): number {
    const text = this.text();
    const bytes = text === "" ? 0 : ramBytes(text);
    if (bytes === null) throw this.wrong(`: invalid size: '${text}'`);
    return bytes;
  }

  /** A list, or one text. */
  texts(): string[] {
    if (!this.isSet || Array.isArray(this.value)) return this.list().map((one) => one.text());
    return [this.text()];
  }

  /** The words of a command: a list, or a line as a shell has it. */
  words(): string[] {
    return typeof this.value === "string" ? shellWords(this.value) : this.texts();
  }

  /** `key: value`, or a list of `key=value`. */
  map(): Record<string, string> {
    if (Array.isArray(this.value)) return labelMap(this.texts());
    return Object.fromEntries(this.entries().map(([key, one]) => [key, one.text()]));
  }
}
