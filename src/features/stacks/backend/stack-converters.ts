/**
 * Provides the YAML parser and the API's spec conversion to the dashboard, which may not import
 * them directly.
 */
import { readServiceSpec } from "../../../api/convert/service-spec.ts";
import { readKeyLines, readYaml } from "../files/adapters/yaml.ts";
import type { StackConverters } from "./stack-request.ts";

export const stackConverters: StackConverters = {
  readYaml,
  readKeyLines,
  validateSpec: (spec) => void readServiceSpec(spec, "create"),
};
