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

export function scrub(text: string, values: readonly string[]): string {
  return values
    .slice(0, valuesMax)
    .filter((value) => value.length >= valueLengthMin)
    .sort((a, b) => b.length - a.length)
    .reduce((rest, value) => rest.replaceAll(value, hidden), text)
    .replace(/(?<=:\/\/)[^\s/@]+@/g, `${hidden}@`);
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
