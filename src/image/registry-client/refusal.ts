/** Refusals of registries in docker's words (distribution registry/client/errors.go, moby distribution/errors.go). */

import { type ErrorCode, failure, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Challenge } from "./http/challenge.ts";
import { retryAfterMsMax } from "./limits.ts";

/** The requested image or repository, as users write it. */
export interface Asked {
  /** `busybox`, `host:5000/a/b`. */
  readonly name: string;
  /** With tag or digest. */
  readonly reference: string;
}

/** The registry states that it has no image of this name, as opposed to refusing or failing the request. */
export class UnknownImage extends ShoalError {
  constructor(message: string) {
    super("not-found", message);
  }
}

const messages: Readonly<Record<string, string>> = {
  UNAUTHORIZED: "authentication required",
  DENIED: "requested access to the resource is denied",
  MANIFEST_UNKNOWN: "manifest unknown",
  NAME_UNKNOWN: "repository name not known to registry",
  BLOB_UNKNOWN: "blob unknown to registry",
  TOOMANYREQUESTS: "too many requests",
};

/** The failure that an answer of 400 and above stands for. */
export function refusalOf(
  status: number,
  body: string,
  challenges: readonly Challenge[],
  asked: Asked,
): ShoalError {
  const { code, text } = saidBy(status, body, challenges);
  switch (code) {
    case "DENIED":
      return failure(
        "not-found",
        `pull access denied for ${asked.name}, repository does not exist or may require 'docker login': ${text}`,
      );
    case "MANIFEST_UNKNOWN":
      return failure("not-found", `manifest for ${asked.reference} not found: ${text}`);
    case "NAME_UNKNOWN":
      return failure("not-found", `repository ${asked.name} not found: ${text}`);
    default:
      return failure(codeOf(status), text);
  }
}

/** The refusal of a push, which docker tells in the registry's own words. */
export function pushRefusalOf(
  status: number,
  body: string,
  challenges: readonly Challenge[],
): ShoalError {
  return failure(codeOf(status), saidBy(status, body, challenges).text);
}

/** The refusal of whoever gives tokens. */
export function loginRefusalOf(status: number, body: string, doing: string): ShoalError {
  return failure(codeOf(status), `${doing}: ${saidBy(status, body, []).text}`);
}

function saidBy(status: number, body: string, challenges: readonly Challenge[]) {
  const { code, message } =
    oauthError(challenges) ?? bodyError(status, body) ?? statusError(status);
  if (code === "") return { code, text: message };
  const words = code.toLowerCase().replaceAll("_", " ");
  return { code, text: `${words}: ${message || (messages[code] ?? words)}` };
}

function codeOf(status: number): ErrorCode {
  if (status === 401) return "unauthorized";
  if (status === 403) return "forbidden";
  if (status === 404) return "not-found";
  return status === 429 || status >= 500 ? "unavailable" : "invalid";
}

interface ErrorParts {
  readonly code: string;
  readonly message: string;
}

/** RFC 6750, 3.1: a token that does not reach far enough says so beside the challenge. */
function oauthError(challenges: readonly Challenge[]): ErrorParts | null {
  for (const { scheme, parameters } of challenges) {
    const error = scheme === "bearer" ? parameters.get("error") : undefined;
    const message = parameters.get("error_description") ?? "";
    if (error === "invalid_token") return { code: "UNAUTHORIZED", message };
    if (error === "insufficient_scope") return { code: "DENIED", message };
  }
  return null;
}

/** The registry's own form, or the `details` and `message` of token servers. */
function bodyError(status: number, body: string): ErrorParts | null {
  let json: unknown;
  try {
    json = parseLimitedJson(body, "the registry's error");
  } catch {
    // A proxy's page says nothing that its status does not.
    return null;
  }
  const { errors, details, message } = (json ?? {}) as Readonly<Record<string, unknown>>;
  const first = (Array.isArray(errors) ? errors[0] : null) as Readonly<
    Record<string, unknown>
  > | null;
  if (typeof first?.["code"] === "string") {
    return { code: first["code"], message: textOf(first["message"]) };
  }
  const plain = textOf(details) || textOf(message);
  return plain === "" ? null : { code: statusError(status).code, message: plain };
}

function statusError(status: number): ErrorParts {
  if (status === 401) return { code: "UNAUTHORIZED", message: "" };
  if (status === 403) return { code: "DENIED", message: "" };
  if (status === 404) return { code: "MANIFEST_UNKNOWN", message: "" };
  return { code: "", message: `received unexpected HTTP status: ${status}` };
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value.slice(0, 500) : "";
}

/** How long the registry asks to be left alone, in ms; null: it did not say, or longer than anybody waits. */
export function retryAfterMs(header: string | null, now: number): number | null {
  if (header === null) return null;
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - now;
  return Number.isNaN(ms) || ms > retryAfterMsMax ? null : Math.max(ms, 0);
}
