/** Keeps an earlier spec usable after a renewal has renamed the secrets or configs that it uses. */
import type { ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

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
