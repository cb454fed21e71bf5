/** The label `shoal.secret-env`, which sets environment variables from a service's secrets. */
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec } from "./task.ts";

export interface SecretVariable {
  readonly name: string;
  /** The position of the variable's secret in the `secrets` of the container spec. */
  readonly secretIndex: number;
}

/**
 * Finds the secret of each variable in the label. Throws ShoalError("invalid") if the container has
 * no such secret, or if a variable would be set twice.
 */
export function resolveSecretVariables(
  labels: Labels,
  { secrets, env }: Pick<ContainerSpec, "secrets" | "env">,
): readonly SecretVariable[] {
  const { secretEnv } = shoalLabels;
  const entries = readLabel(secretEnv, labels);
  if (entries === null) return [];
  const invalid = (reason: string) =>
    invalidLabel(secretEnv.key, labelText(secretEnv, labels) ?? "", reason);
  const indexes = new Map(secrets.map(({ file }, index) => [toRelativeTarget(file.name), index]));
  const names = new Set(env.map((entry) => entry.split("=", 1)[0]));
  return entries.map(({ name, target }) => {
    if (names.has(name)) {
      throw invalid(
        `the variable ${name} is set twice; remove it from the label or the environment`,
      );
    }
    names.add(name);
    const secretIndex = indexes.get(toRelativeTarget(target));
    if (secretIndex !== undefined) return { name, secretIndex };
    const targets = [...indexes.keys()].slice(0, 10).join(", ") || "none";
    throw invalid(`the service has no secret with the target ${target} (its targets: ${targets})`);
  });
}

function toRelativeTarget(target: string): string {
  return target.replace(/^\/run\/secrets\//, "");
}
