/** The form in which the API and `--format json` give the meaning of a message. */
import type { Action, Advice, NamedObject, ObjectKind } from "../lib/advice.ts";
import { type CauseCode, causeCodes } from "../lib/cause-codes.ts";

export interface ObjectJson {
  readonly Kind: ObjectKind;
  readonly Name: string;
}

export interface ActionJson {
  readonly Verb: string;
  readonly Target: ObjectJson | null;
  /** The program and its arguments. */
  readonly Command: readonly string[];
  /** The words of `Command` that must be replaced with a value. */
  readonly Placeholders: readonly string[];
  /** The data that the command gives up. `After` is null if that is all of it. */
  readonly Loses: { readonly After: string | null } | null;
}

export interface DiagnosisJson {
  /** A cause code, or a more general one, such as an error's code or a service's state. */
  readonly Code: string;
  readonly Objects: readonly ObjectJson[];
  readonly Actions: readonly ActionJson[];
}

/** `generalCode` applies if the advice has no code of its own. */
export function toDiagnosisJson(advice: Advice, generalCode: string): DiagnosisJson {
  return {
    Code: advice.code ?? generalCode,
    Objects: advice.objects.map(toObjectJson),
    Actions: advice.actions.map(({ verb, target, words, placeholders, loses }) => ({
      Verb: verb,
      Target: target && toObjectJson(target),
      Command: ["shoal", ...words],
      Placeholders: placeholders,
      Loses: loses && { After: loses.after === null ? null : new Date(loses.after).toISOString() },
    })),
  };
}

/** Joins a text of the API with its diagnosis, which an earlier release does not send. */
export function readAdvice(text: string, json: DiagnosisJson | null | undefined): Advice {
  return {
    text,
    code: json && Object.hasOwn(causeCodes, json.Code) ? (json.Code as CauseCode) : null,
    objects: json?.Objects.map(readObject) ?? [],
    actions: json?.Actions.map(readAction) ?? [],
  };
}

function toObjectJson({ kind, name }: NamedObject): ObjectJson {
  return { Kind: kind, Name: name };
}

function readObject({ Kind, Name }: ObjectJson): NamedObject {
  return { kind: Kind, name: Name };
}

function readAction({ Verb, Target, Command, Placeholders, Loses }: ActionJson): Action {
  return {
    verb: Verb,
    target: Target && readObject(Target),
    words: Command.slice(1),
    placeholders: Placeholders,
    loses: Loses && { after: Loses.After === null ? null : Date.parse(Loses.After) },
  };
}
