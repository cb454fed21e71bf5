/** The readers of YAML, for the command: packages belong to io. */
export { readLocatedYaml } from "../io/files/located-yaml.ts";
export { readYaml } from "../io/files/yaml.ts";
