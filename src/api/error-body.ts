/** The body of an error response: Docker's `message`, and what it means to a program. */
import { markForbidden } from "../features/access/model/action-roles.ts";
import type { UserSpec } from "../features/access/model/user.ts";
import { hasData } from "../lib/advice.ts";
import { type ErrorCode, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { type DiagnosisJson, toDiagnosisJson } from "../model/diagnosis.ts";

export interface ErrorBody {
  readonly message: string;
  readonly code: ErrorCode;
  /** Absent if the error has no more specific cause, names no object and advises no command. */
  readonly diagnosis?: DiagnosisJson;
}

/** `reader` is absent if the caller is not a user. */
export function toErrorBody(error: unknown, reader?: UserSpec): ErrorBody {
  const message = clientMessage(error);
  if (!(error instanceof ShoalError)) return { message, code: "internal" };
  const { advice, code } = error;
  if (!hasData(advice)) return { message, code };
  const diagnosis = toDiagnosisJson(reader ? markForbidden(advice, reader) : advice, code);
  return { message, code, diagnosis };
}
