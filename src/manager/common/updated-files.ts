/**
 * Follows `shoal secret update`. Such an update withdraws the earlier content, for example a
 * password, so a stack that returns to an earlier release keeps the newer content.
 */
import type { ServiceSpec } from "../../model/service.ts";
import type { FileReference } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

export function withUpdatedSecrets(view: View, spec: ServiceSpec): ServiceSpec {
  const { task } = spec;
  const secrets = task.container.secrets.map((reference) => follow(view, reference));
  if (secrets.every((reference, index) => reference === task.container.secrets[index])) return spec;
  return { ...spec, task: { ...task, container: { ...task.container, secrets } } };
}

function follow(view: View, reference: FileReference): FileReference {
  const table = view.table("secrets");
  const newest = [...table.by("replaces", reference.id)].find(
    ({ id }) => table.count("replaces", id) === 0,
  );
  return newest === undefined ? reference : { ...reference, id: newest.id, name: newest.spec.name };
}
