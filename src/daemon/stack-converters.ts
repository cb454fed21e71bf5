/** The YAML parser and the API's spec conversion, which the dashboard may not import itself. */
import { readServiceSpec, writeServiceSpec } from "../api/convert/service-spec.ts";
import type { StackConverters } from "../dashboard/stack-plan.ts";
import { readYaml } from "../io/files/yaml.ts";

export const stackConverters: StackConverters = {
  readYaml,
  normalizeSpec: (spec) => writeServiceSpec(readServiceSpec(spec, "create"), false) as typeof spec,
};
