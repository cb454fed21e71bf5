/**
 * Re-exports the YAML readers for the CLI. They are implemented in src/io because they use a
 * third-party package.
 */
export { readLocatedYaml } from "../io/files/located-yaml.ts";
export { readKeyLines, readYaml } from "../io/files/yaml.ts";
