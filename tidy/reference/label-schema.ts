/** Renders the JSON Schema with which an editor completes and checks the labels of a Compose file. */
import { allLabels, type LabelDefinition, type LabelTarget } from "../../src/model/labels.ts";
import { describeEffect } from "./labels.ts";

export function renderLabelSchema(): string {
  const section = (properties: object) => ({ additionalProperties: { properties } });
  const on = (target: LabelTarget) => ({ labels: describeLabels(target) });
  const labels = allLabels.filter(({ targets }) => targets.some(isInFile));
  const schema = {
    $schema: "http://json-schema.org/draft-07/schema#",
    $comment:
      'Generated from the declarations of the labels. Run "npm run reference" to rewrite it.',
    title: "Shoal labels",
    description: "The shoal.* labels of a Compose file. All other keys and labels are allowed.",
    properties: {
      services: section({ ...on("container"), deploy: { properties: on("service") } }),
      volumes: section(on("volume")),
      networks: section(on("network")),
      secrets: section(on("secret")),
      configs: section(on("config")),
    },
    definitions: Object.fromEntries(labels.map((label) => [label.key, describeValue(label)])),
  };
  return `${JSON.stringify(schema, null, 2)}\n`;
}

function isInFile(target: LabelTarget): boolean {
  return target !== "swarm" && target !== "node";
}

/** Labels are a mapping, or a list of `KEY=VALUE`. */
function describeLabels(target: LabelTarget): object {
  // An exported stack has some of the internal labels.
  const labels = allLabels.filter(
    ({ targets, isInternal }) => isInternal || targets.includes(target),
  );
  const offered = labels.filter(({ isInternal }) => !isInternal);
  const refer = ({ key, targets }: LabelDefinition) =>
    targets.some(isInFile) ? { $ref: `#/definitions/${key}` } : {};
  const otherSpellings = labels.filter(
    (label) => label.spellings.length > 1 || label.hasPortSuffix || label.isInternal,
  );
  const hint = target === "container" ? " The labels of a service belong in deploy.labels." : "";
  const errorMessage = `Shoal has no such label for a ${target}.${hint}`;
  return {
    properties: Object.fromEntries(offered.map((label) => [label.key, refer(label)])),
    patternProperties: {
      ...Object.fromEntries(otherSpellings.map((label) => [`^${toPattern(label)}$`, refer(label)])),
      "^(?!shoal\\.)": {},
    },
    additionalProperties: false,
    errorMessage,
    items: {
      pattern: `^(?!shoal\\.)|^(${labels.map(toPattern).join("|")})(=|$)`,
      patternErrorMessage: errorMessage,
      examples: offered.map((label) => `${label.key}=${listExamples(label)[0] ?? ""}`),
    },
  };
}

function toPattern({ key, renamed, hasPortSuffix }: LabelDefinition): string {
  const names = [key, ...(renamed ? [renamed.from] : [])].map((name) =>
    name.replaceAll(".", "\\.").replace(/[-_]/g, "[-_]"),
  );
  return `(${names.join("|")})${hasPortSuffix ? "(\\..+)?" : ""}`;
}

/** Only a choice is checked. The manager checks the other values, because it has their grammar. */
function describeValue(label: LabelDefinition): object {
  const { values, parser } = label;
  const fallback = label.default === null ? "" : ` The default is \`${label.default}\`.`;
  // A link that is relative to the manual leads nowhere in an editor.
  const text = `${describeEffect(label)}\n\nValues: ${values}.${fallback}`.replace(
    /\[([^\]]+)\]\([^)]+\)/g,
    "$1",
  );
  const choices = parser.choices ?? [];
  const switches = [true, false].filter((value) => choices.includes(String(value)));
  const numbers = choices.filter((choice) => /^\d+$/.test(choice)).map(Number);
  const variable = { type: "string", pattern: "\\$" };
  return {
    description: text.replace(/`|\*\*/g, ""),
    markdownDescription: text,
    ...(choices.length === 0
      ? { type: ["string", "number", "boolean", "null"], examples: listExamples(label) }
      : { anyOf: [{ enum: [...choices, ...switches, ...numbers] }, variable] }),
  };
}

export function listExamples({ values }: LabelDefinition): string[] {
  return [...values.matchAll(/`([^`]+)`/g)].map(([, example = ""]) => example);
}
