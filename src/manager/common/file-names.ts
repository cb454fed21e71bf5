/** Keeps an earlier spec usable after a renewal has renamed the secrets or configs that it uses. */
import type { ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

/** Returns the kind and the name of a secret or config of the spec that no longer exists, or null. */
export function findRemovedFile(
  { task }: ServiceSpec,
  view: View,
): `${"secret" | "config"} ${string}` | null {
  const { secrets, configs } = task.container;
  const secret = secrets.find(({ id }) => view.table("secrets").get(id) === undefined);
  const config = configs.find(({ id }) => view.table("configs").get(id) === undefined);
  if (secret !== undefined) return `secret ${secret.name}`;
  return config === undefined ? null : `config ${config.name}`;
}

export function withCurrentFileNames(view: View, spec: ServiceSpec): ServiceSpec {
  const { task } = spec;
  const rename = (table: "secrets" | "configs") =>
    task.container[table].map((reference) => ({
      ...reference,
      name: view.table(table).get(reference.id)?.spec.name ?? reference.name,
    }));
  const container = { ...task.container, secrets: rename("secrets"), configs: rename("configs") };
  return { ...spec, task: { ...task, container } };
}
