/** Exports a stack, and reads the result back to find the settings that a stack file cannot express. */
import { readServiceSpec } from "../../../api/convert/service-spec.ts";
import { listSpecChanges } from "../../../api/convert/spec-changes.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import { formatYamlLines } from "../../../lib/yaml-writer.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { normalizeSpec } from "../../../model/spec-comparison.ts";
import { readUserNamespaceSource } from "../../../model/task-user-namespace.ts";
import type { View } from "../../../store/types.ts";
import { archiveSpec } from "../control/service-revisions.ts";
import { StackExport } from "../files/export.ts";
import { serviceSpec } from "../files/services.ts";
import { createStack } from "../files/stack.ts";
import { readStack } from "../files/stack-file.ts";

/** The fields that a deployment fills in. */
const deployedField =
  /\.(ForceUpdate|Platforms|SecretID|ConfigID|shoal\.volume\.stacks|shoal\.userns\.source)$/;

export function* exportStack(
  view: View,
  stack: string,
): Steps<{ readonly text: string; readonly warnings: readonly string[] }> {
  const findNetwork = (name: string) =>
    view.table("networks").by("name", name.toLowerCase()).next().value?.spec;
  const document = new StackExport(stack, findNetwork);
  const warnings: string[] = [];
  const services = [...view.table("services").by("stack", stack)];
  for (const service of services.sort((a, b) => (a.spec.name < b.spec.name ? -1 : 1))) {
    const spec = archiveSpec(view, service.spec);
    if (!spec.name.startsWith(`${stack}_`)) {
      warnings.push(
        `service ${spec.name} is omitted, because its name does not begin with ${stack}_`,
      );
      continue;
    }
    document.addService(spec);
    const lost = findLostSettings(stack, spec, new StackExport(stack, findNetwork));
    if (lost !== "") warnings.push(`service ${spec.name}: a stack file cannot express ${lost}`);
    if (readUserNamespaceSource(spec.labels) !== null) {
      warnings.push(
        `service ${spec.name}: its user namespace does not come from a label; to keep it on any swarm, add shoal.userns=on`,
      );
    }
    yield;
  }
  const comments = warnings.map(
    (warning) => `# Warning: ${warning.replace(/\p{C}|\p{Zl}|\p{Zp}/gu, " ")}`,
  );
  const lines = [...comments, ...formatYamlLines(document.toDocument())];
  return { text: `${lines.join("\n")}\n`, warnings };
}

function findLostSettings(stack: string, spec: ServiceSpec, document: StackExport): string {
  const key = document.addService(spec);
  try {
    const { file } = readStack([document.toDocument()], {}, () => []);
    const body = serviceSpec(createStack(stack, { file, path: (path) => path }), key);
    const restored = readServiceSpec(body, "stack export");
    return listSpecChanges(normalizeSpec(spec), normalizeSpec(restored), false)
      .map(({ Field }) => Field)
      .filter((field) => !deployedField.test(field))
      .join(", ");
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return `its settings: ${error.message}`;
  }
}
