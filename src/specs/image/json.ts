/**
 * Helpers for reading untrusted JSON. Each accessor validates the type and reports what it
 * expected.
 */

import { errorMessage, failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";

/**
 * Parses UTF-8 JSON from a client or a registry. Throws ShoalError("invalid") with `label` in the
 * message.
 */
export function parseJson(bytes: Uint8Array, label: string): unknown {
  checkJsonLimits(bytes, label);
  return parseStoredJson(bytes, label);
}

/** Parses a stored document without the limits, because an earlier release may have accepted it. */
export function parseStoredJson(bytes: Uint8Array, label: string): unknown {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (error) {
    throw failure("invalid", `${label} is not valid JSON: ${errorMessage(error)}`, error);
  }
}

/** Returns the value if it is an object, and throws otherwise. */
export function requireObject(value: unknown, label: string): Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw failure("invalid", `${label} is missing, or is not an object`);
  }
  return value as Record<string, unknown>;
}

/** Like `requireObject`, but returns null for a missing or null value. */
export function optionalObject(
  value: unknown,
  label: string,
): Readonly<Record<string, unknown>> | null {
  return value === undefined || value === null ? null : requireObject(value, label);
}

/** Returns the value if it is a list of strings, and throws otherwise. */
export function requireStringList(value: unknown, label: string): readonly string[] {
  if (!Array.isArray(value) || !value.every((item) => typeof item === "string")) {
    throw failure("invalid", `${label} is missing, or is not a list of strings`);
  }
  return value;
}

/** Returns the value if it is a string, otherwise `fallback`. */
export function stringOr(value: unknown, fallback: string): string {
  return typeof value === "string" ? value : fallback;
}
