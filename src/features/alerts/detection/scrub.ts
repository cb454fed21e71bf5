/** Removes the values of variables and secrets from errors, which can quote them. */
import type { Secret } from "../../../model/secret.ts";
import type { TaskSpec } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";

const hidden = "[hidden]";
/** A shorter value, such as "true" or "8080", also occurs in errors by chance. */
const valueLengthMin = 6;
/** Only the start of a secret is searched for, in characters of base64. */
const secretLengthMax = 8_192;
const valuesMax = 2_000;

/** No object has a longer name. */
const nameLengthMax = 255;

/** `removedName` names an object that the text mentions, and that may have been removed since. */
export function scrub(
  text: string,
  values: readonly string[],
  view: View,
  removedName?: string,
): string {
  const isKnown = (name: string) => name === removedName || isObjectName(name, view);
  const hide = (value: string, start: number, whole: string) =>
    isInName(whole, start, value, isKnown) ? value : hidden;
  return values
    .slice(0, valuesMax)
    .filter((value) => value.length >= valueLengthMin)
    .sort((a, b) => b.length - a.length)
    .reduce((rest, value) => rest.replaceAll(value, hide), text)
    .replace(/(?<=:\/\/)[^\s/@]+@/g, `${hidden}@`);
}

/**
 * Returns true if the value at `start` only occurs in the name of an object. A value that is a whole
 * name can still be a password, so it counts as a name only after a word such as "service".
 */
function isInName(
  text: string,
  start: number,
  value: string,
  isKnown: (name: string) => boolean,
): boolean {
  if (!/^[\w-]+$/.test(value)) return false;
  const end = start + value.length;
  const before = text.slice(Math.max(0, start - nameLengthMax), start);
  const prefix = before.split(/[^\w-]/).at(-1) ?? "";
  const suffix = text.slice(end, end + nameLengthMax).split(/[^\w-]/, 1)[0] ?? "";
  const name = prefix + value + suffix;
  const isIntroduced = /\b(service|stack|task|network|volume|secret|config) $/.test(before);
  return (name !== value || isIntroduced) && isKnown(name);
}

function isObjectName(name: string, view: View): boolean {
  const key = name.toLowerCase();
  return [
    view.table("services").by("name", key),
    view.table("services").by("stack", name),
    view.table("networks").by("name", key),
    view.table("volumes").by("name", name),
    view.table("secrets").by("name", key),
    view.table("configs").by("name", key),
  ].some((rows) => rows.next().done !== true);
}

/** Returns each line of a secret, and the value of each line of the form NAME=VALUE. */
export function listSecretValues(secret: Secret | undefined): readonly string[] {
  const text = Buffer.from(secret?.spec.data.slice(0, secretLengthMax) ?? "", "base64").toString();
  return text.split("\n").flatMap((line) => [line.trim(), readValue(line)]);
}

export function listTaskValues({ container }: TaskSpec, view: View): readonly string[] {
  return [
    ...container.env.map(readValue),
    ...container.secrets
      .slice(0, valuesMax / 20)
      .flatMap(({ id }) => listSecretValues(view.table("secrets").get(id))),
  ];
}

function readValue(entry: string): string {
  return entry
    .slice(entry.indexOf("=") + 1)
    .trim()
    .replace(/^(["'])(.*)\1$/, "$2");
}
