/** Reads the commands that Shoal advises, and the loss of data that it announces with them. */

import type { ActionJson, DiagnosisJson } from "../../src/model/diagnosis.ts";
import { commandName } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";

export interface Offer {
  readonly line: string;
  /** The rows after this time may be lost. It is infinite if the advice announces no loss. */
  readonly lossAfter: number;
}

/** The rows just before a stated time may be missing, because a report takes time to arrive. */
const reportMs = 1_000;

/** A verdict or an alert. */
export interface Explained {
  readonly Advice: string;
  readonly Diagnosis?: DiagnosisJson;
}

/** Returns the actions of a verdict or an alert, or throws if one is missing. An earlier build has only text. */
export function listOffers(explained: Explained): readonly Offer[] {
  const { Advice, Diagnosis } = explained;
  if (Diagnosis === undefined) return readOffers(JSON.stringify(explained));
  const offers = Diagnosis.Actions.map(toOffer);
  const isAction = (line: string) => offers.some((one) => one.line === line.replaceAll("'", ""));
  const missing = readOffers(Advice).find(({ line }) => !isAction(line));
  if (missing !== undefined) {
    throw new BrokenPromise("advice", `"${commandName(missing.line)}" is only text`, Advice);
  }
  return offers;
}

function toOffer({ Command, Loses }: ActionJson): Offer {
  const line = Command.join(" ");
  if (Loses?.Extent === "all") return { line, lossAfter: Number.NEGATIVE_INFINITY };
  // The text gives the time in whole seconds.
  return { line, lossAfter: readLoss(Loses?.After?.replace(/\.\d+/, "") ?? "") };
}

/** Returns each quoted command once, with the largest loss that one of its clauses announces. */
export function readOffers(output: string): readonly Offer[] {
  const losses = new Map<string, number>();
  // The output of `inspect` is JSON.
  const text = output.replaceAll('\\"', '"');
  for (const [, line = "", clause = ""] of text.matchAll(
    /"((?:shoal|docker) [^"\n]+)"(?=([^";\n]*))/g,
  )) {
    losses.set(line, Math.min(losses.get(line) ?? Number.POSITIVE_INFINITY, readLoss(clause)));
  }
  return [...losses].map(([line, lossAfter]) => ({ line, lossAfter }));
}

export function readLoss(clause: string): number {
  const time = /\d{4}-\d\d-\d\dT[\d:.]+Z/.exec(clause)?.[0];
  if (time !== undefined) return Date.parse(time) - reportMs;
  return /without the data/.test(clause) ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}

export const hasPlaceholder = (line: string): boolean => /\b[A-Z]{4,}\b/.test(line);
