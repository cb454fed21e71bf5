/** The registry's refusals: codes of the distribution specification and their HTTP status. */
import { messageOf, ShoalError, statusOf } from "../../lib/errors.ts";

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
type RefusalCode = keyof typeof statuses;

export class Refusal extends Error {
  readonly code: RefusalCode;
  readonly headers: Readonly<Record<string, string>>;
  constructor(code: RefusalCode, message: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.code = code;
    this.headers = headers;
  }
}

/** Status, headers and body that answer an error. */
export function answerOf(error: unknown): {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
} {
  const isRefusal = error instanceof Refusal;
  const status = isRefusal
    ? statuses[error.code]
    : error instanceof ShoalError
      ? statusOf(error.code)
      : 500;
  const code = isRefusal ? error.code : "UNKNOWN";
  const body = JSON.stringify({ errors: [{ code, message: messageOf(error), detail: null }] });
  return { status, headers: isRefusal ? error.headers : {}, body };
}
