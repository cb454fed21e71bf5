/** The registry's errors: the codes of the distribution specification and their HTTP statuses. */
import { errorMessage, httpStatusForCode, ShoalError } from "../../lib/errors.ts";

const statuses = {
  NAME_INVALID: 400,
  NAME_UNKNOWN: 404,
  MANIFEST_UNKNOWN: 404,
  MANIFEST_INVALID: 400,
  MANIFEST_BLOB_UNKNOWN: 400,
  BLOB_UNKNOWN: 404,
  BLOB_UPLOAD_UNKNOWN: 404,
  BLOB_UPLOAD_INVALID: 400,
  DIGEST_INVALID: 400,
  SIZE_INVALID: 400,
  TAG_INVALID: 400,
  PAGINATION_NUMBER_INVALID: 400,
  RANGE_INVALID: 416,
  UNAUTHORIZED: 401,
  DENIED: 403,
  UNSUPPORTED: 405,
  TOOMANYREQUESTS: 429,
} as const;
type RegistryErrorCode = keyof typeof statuses;

export class RegistryError extends Error {
  readonly code: RegistryErrorCode;
  readonly headers: Readonly<Record<string, string>>;
  constructor(
    code: RegistryErrorCode,
    message: string,
    headers: Readonly<Record<string, string>> = {},
  ) {
    super(message);
    this.code = code;
    this.headers = headers;
  }
}

/** Converts an error to the status, headers and body of a response. */
export function toErrorResponse(error: unknown): {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
} {
  const isRegistryError = error instanceof RegistryError;
  const status = isRegistryError
    ? statuses[error.code]
    : error instanceof ShoalError
      ? httpStatusForCode(error.code)
      : 500;
  const code = isRegistryError ? error.code : status === statuses.DENIED ? "DENIED" : "UNKNOWN";
  const body = JSON.stringify({ errors: [{ code, message: errorMessage(error), detail: null }] });
  return { status, headers: isRegistryError ? error.headers : {}, body };
}
