/** The form in which a command with JSON output reports an error or a warning. */
import type { Advice } from "../../lib/advice.ts";
import { errorAdvice, ShoalError } from "../../lib/errors.ts";
import { type DiagnosisJson, toDiagnosisJson } from "../../model/diagnosis.ts";
import { type Cli, printLine } from "../cli.ts";

export interface MessageJson {
  readonly Code: string;
  readonly Message: string;
  readonly Diagnosis: DiagnosisJson;
}

export function toMessageJson(advice: Advice, generalCode: string): MessageJson {
  const Diagnosis = toDiagnosisJson(advice, generalCode);
  return { Code: Diagnosis.Code, Message: advice.text, Diagnosis };
}

/** If `isJson` is true and `work` fails, prints the error as JSON too, before it is thrown. */
export async function withJsonError<T>(cli: Cli, isJson: boolean, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    const code = error instanceof ShoalError ? error.code : "internal";
    if (isJson) printLine(cli, JSON.stringify({ Error: toMessageJson(errorAdvice(error), code) }));
    throw error;
  }
}
