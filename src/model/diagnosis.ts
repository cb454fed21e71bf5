/** The form in which the API and `--format json` give the meaning of a message. */
import { findActionRole } from "../features/access/model/action-roles.ts";
import type { Role } from "../features/access/model/user.ts";
import type { Action, Advice, DataLoss, Meaning, NamedObject, ObjectKind } from "../lib/advice.ts";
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
  /** The words of `Command` whose capitals must be replaced with a value. */
  readonly Placeholders: readonly string[];
  /** The data that the command gives up. */
  readonly Loses: { readonly Extent: DataLoss["extent"]; readonly After: string | null } | null;
  /** The lowest role that may run the command. */
  readonly Role: Role;
  /** False if the reader has a lower role. */
  readonly Allowed: boolean;
}

export interface DiagnosisJson {
  /** A cause code, or a more general one: an error's code, a service's state or an alert's rule. */
  readonly Code: string;
  readonly Objects: readonly ObjectJson[];
  readonly Actions: readonly ActionJson[];
}

/** `generalCode` applies if the advice has no code of its own. */
export function toDiagnosisJson(meaning: Meaning, generalCode: string): DiagnosisJson {
  const objects = meaning.objects.map(toObjectJson);
  return {
    Code: meaning.code ?? generalCode,
    Objects: [...new Map(objects.map((one) => [`${one.Kind} ${one.Name}`, one])).values()],
    Actions: meaning.actions.map(toActionJson),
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

function toActionJson(action: Action): ActionJson {
  const { verb, target, words, placeholders, loses, isForbidden } = action;
  return {
    Verb: verb,
    Target: target && toObjectJson(target),
    Command: ["shoal", ...words],
    Placeholders: placeholders,
    Loses: loses && {
      Extent: loses.extent,
      After: loses.after === null ? null : new Date(loses.after).toISOString(),
    },
    Role: findActionRole(action),
    Allowed: isForbidden !== true,
  };
}

function readObject({ Kind, Name }: ObjectJson): NamedObject {
  return { kind: Kind, name: Name };
}

function readAction({ Verb, Target, Command, Placeholders, Loses, Allowed }: ActionJson): Action {
  return {
    verb: Verb,
    target: Target && readObject(Target),
    words: Command.slice(1),
    placeholders: Placeholders,
    loses: Loses && {
      extent: Loses.Extent,
      after: Loses.After === null ? null : Date.parse(Loses.After),
    },
    ...(Allowed === false && { isForbidden: true }),
  };
}
