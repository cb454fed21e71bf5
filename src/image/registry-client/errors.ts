/**
 * Converts registry error responses to errors with Docker's wording (distribution
 * registry/client/errors.go, moby distribution/errors.go).
 */

import { command, say } from "../../lib/advice.ts";
import { type ErrorCode, failure, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Challenge } from "./challenge.ts";
import { retryAfterMsMax } from "./limits.ts";

/** The requested image or repository, in the form that users type. */
export interface RequestedImage {
  /** The registry, such as `docker.io`. */
  readonly domain: string;
  /** The repository name, such as `busybox` or `host:5000/a/b`. */
  readonly name: string;
  /** The name with its tag or digest. */
  readonly reference: string;
}

/**
 * The registry reported that the image does not exist, as opposed to denying or failing the
 * request.
 */
export class UnknownImage extends ShoalError {
  constructor(message: string) {
    super("not-found", message);
  }
}

/** The registry has answered with status 429. `text` is its own explanation. */
export class RateLimited extends ShoalError {
  constructor(domain: string, text = "toomanyrequests: too many requests") {
    const rest = ["-u", { placeholder: "USER" }, "--password-stdin"];
    super(
      "unavailable",
      say`${text}; ${domain} limits the pulls of each address or account, so wait, or log in for a higher limit with ${command("registry login", domain, { rest })} (outside services and projects, with "docker login")`,
    );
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

/** Creates the error for a pull response with status 400 or above. */
export function toPullError(
  status: number,
  body: string,
  challenges: readonly Challenge[],
  requested: RequestedImage,
): ShoalError {
  const { code, text } = parseErrorResponse(status, body, challenges);
  if (status === 429) return new RateLimited(requested.domain, code === "" ? undefined : text);
  switch (code) {
    case "DENIED":
      return failure(
        "not-found",
        `pull access denied for ${requested.name}, repository does not exist or may require 'docker login': ${text}`,
      );
    case "MANIFEST_UNKNOWN":
      return failure("not-found", `manifest for ${requested.reference} not found: ${text}`);
    case "NAME_UNKNOWN":
      return failure("not-found", `repository ${requested.name} not found: ${text}`);
    default:
      return failure(statusToErrorCode(status), text);
  }
}

/**
 * Creates the error for a rejected push. As in Docker, the registry's message is passed through.
 */
export function toPushError(
  status: number,
  body: string,
  challenges: readonly Challenge[],
): ShoalError {
  return failure(statusToErrorCode(status), parseErrorResponse(status, body, challenges).text);
}

/** Creates the error for a rejected token request. */
export function toLoginError(status: number, body: string, requestDescription: string): ShoalError {
  return failure(
    statusToErrorCode(status),
    `${requestDescription}: ${parseErrorResponse(status, body, []).text}`,
  );
}

function parseErrorResponse(status: number, body: string, challenges: readonly Challenge[]) {
  const { code, message } =
    oauthError(challenges) ?? bodyError(status, body) ?? statusError(status);
  if (code === "") return { code, text: message };
  const readableCode = code.toLowerCase().replaceAll("_", " ");
  return { code, text: `${readableCode}: ${message || (messages[code] ?? readableCode)}` };
}

function statusToErrorCode(status: number): ErrorCode {
  if (status === 401) return "unauthorized";
  if (status === 403) return "forbidden";
  if (status === 404) return "not-found";
  return status === 429 || status >= 500 ? "unavailable" : "invalid";
}

interface ErrorParts {
  readonly code: string;
  readonly message: string;
}

/**
 * Reads the error that a Bearer challenge reports for an invalid or insufficient token (RFC 6750,
 * 3.1).
 */
function oauthError(challenges: readonly Challenge[]): ErrorParts | null {
  for (const { scheme, parameters } of challenges) {
    const error = scheme === "bearer" ? parameters.get("error") : undefined;
    const message = parameters.get("error_description") ?? "";
    if (error === "invalid_token") return { code: "UNAUTHORIZED", message };
    if (error === "insufficient_scope") return { code: "DENIED", message };
  }
  return null;
}

/**
 * Parses the registry's error format, or the `details` and `message` fields used by token servers.
 */
function bodyError(status: number, body: string): ErrorParts | null {
  let json: unknown;
  try {
    json = parseLimitedJson(body, "the registry's error");
  } catch {
    // A non-JSON body, such as a proxy's error page, adds nothing to the status.
    return null;
  }
  const { errors, details, message } = (json ?? {}) as Readonly<Record<string, unknown>>;
  const first = (Array.isArray(errors) ? errors[0] : null) as Readonly<
    Record<string, unknown>
  > | null;
  if (typeof first?.["code"] === "string") {
    return { code: first["code"], message: truncatedString(first["message"]) };
  }
  const plainMessage = truncatedString(details) || truncatedString(message);
  return plainMessage === "" ? null : { code: statusError(status).code, message: plainMessage };
}

function statusError(status: number): ErrorParts {
  if (status === 401) return { code: "UNAUTHORIZED", message: "" };
  if (status === 403) return { code: "DENIED", message: "" };
  if (status === 404) return { code: "MANIFEST_UNKNOWN", message: "" };
  return { code: "", message: `received unexpected HTTP status: ${status}` };
}

function truncatedString(value: unknown): string {
  return typeof value === "string" ? value.slice(0, 500) : "";
}

/**
 * Parses a Retry-After header into milliseconds. Returns null if it is missing, invalid or above
 * `retryAfterMsMax`.
 */
export function retryAfterMs(header: string | null, now: number): number | null {
  if (header === null) return null;
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - now;
  return Number.isNaN(ms) || ms > retryAfterMsMax ? null : Math.max(ms, 0);
}
