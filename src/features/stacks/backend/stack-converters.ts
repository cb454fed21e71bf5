/** Provides the YAML parser to the dashboard, which may not import it directly. */
import { readKeyLines, readYaml } from "../files/adapters/yaml.ts";
import type { StackConverters } from "./stack-request.ts";

export const stackConverters: StackConverters = {
  readYaml,
  readKeyLines,
};
