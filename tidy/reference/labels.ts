/** Renders docs/reference/labels.md from the declarations of the labels. */
import { allLabels, type LabelDefinition } from "../../src/model/labels.ts";
import { code, renderPage, renderTable } from "./markdown.ts";

const labels = allLabels.filter(({ isInternal }) => isInternal !== true);
const changeSentences = {
  "replaces-task": "**Replaces tasks.**",
  "next-task": "**New tasks only.**",
  live: "",
};

export function renderLabels(): string {
  const isOn = (target: string) => (label: LabelDefinition) => label.targets[0] === target;
  const others = labels.filter((label) => !["service", "volume"].some((x) => isOn(x)(label)));
  return renderPage("Labels", "the files that src/model/label-list.ts names", [
    "Shoal's own options are labels with the prefix `shoal.`. In a stack file, a service's labels belong under `deploy`. A change applies immediately, unless the table says that it replaces the tasks in a rolling update, or applies only to new tasks.",
    "In a key, `_` and `-` are interchangeable. Lists are separated by commas. Every switch accepts `true`, `on` and `auto`, and `false` and `off`. Long durations, such as that of `shoal.data-wait`, can be given as `1d` or `2w`.",
    "## Services",
    renderLabelTable(labels.filter(isOn("service"))),
    "## Volumes",
    renderLabelTable(labels.filter(isOn("volume"))),
    "## The swarm and other objects",
    renderLabelTable(others, ({ targets }) => ` (${targets.join(", ")})`),
    ...allLabels
      .filter(({ isInternal }) => isInternal === true)
      .map(({ key, effect }) => `${code(key)}: ${effect}`),
    "## In an editor",
    "[labels.schema.json](labels.schema.json) is a JSON Schema of these labels. An editor with yaml-language-server uses it to complete and explain them, and marks a misspelled or misplaced label and an invalid choice. It describes no other key, and `shoal stack plan` checks all values. Copy it into your project, and begin the Compose file with this line:",
    "```yaml\n# yaml-language-server: $schema=./labels.schema.json\n```",
    "## Names",
    "A label is named `shoal.TOPIC`, or `shoal.TOPIC.OPTION` if the option, such as a timeout, could also belong to another topic. Its words are in their usual order, as in `max-delay`.",
    "The earlier names below keep working, and a change to the current name replaces no task. Both names with different values are refused. So is the current name while a manager runs a release that does not know it. That manager itself only warns of an unknown label, so switch names after the upgrade.",
    renderTable(
      ["Earlier name", "Current name"],
      labels.flatMap(({ key, renamed }) => (renamed ? [[code(renamed.from), code(key)]] : [])),
    ),
    "## Who may set a label",
    `A deployer needs [a permission](permissions.md) for some or all values of ${listKeys(({ access }) => access === "checked")}. Only admins may set ${listKeys(({ access }) => access === "admin")}, except that they can share a destination of backups. Every deployer may set the others.`,
    "## Warnings",
    "An invalid value is refused. A label that is misspelled or set on the wrong kind of object is stored, as in Docker, and causes a warning that names the most similar label. Check `docker info` on a manager after `docker stack deploy`, which does not print all warnings. Deployers see those of their own services there.",
    "Such a label is refused if it resembles `shoal.userns`, and the service would have the host's IDs. On a service with a route, such a label is refused if it resembles `shoal.http.*`. If an earlier release has stored one that asks for a password or a subnet, the route answers 403 until you correct it, and `shoal http ls` says why.",
    `During an [upgrade](maintenance.md#mixed-versions), a label that a manager does not know is refused, and the error names that manager. So is a schedule with a macro such as \`@daily\`. These labels are instead stored with a warning, and have no effect while that manager leads (under their earlier name, if they have one): ${listKeys(({ withOlderManager }) => withOlderManager === "warning")}.`,
  ]);
}

function renderLabelTable(
  rows: readonly LabelDefinition[],
  describeTargets = (_label: LabelDefinition) => "",
): string {
  return renderTable(
    ["Label", "Values", "Default", "Effect"],
    rows.map((label) => [
      code(label.key) + describeTargets(label),
      label.values,
      label.default === null ? "" : code(label.default),
      describeEffect(label),
    ]),
  );
}

export function describeEffect({ effect, change, flag, targets }: LabelDefinition): string {
  const sentences = [
    changeSentences[change],
    effect,
    targets.includes("swarm") && targets[0] !== "swarm" && flag === undefined
      ? "The swarm can have it too."
      : "",
    flag === undefined ? "" : `\`shoal swarm update --${flag}\` sets it on the swarm.`,
  ];
  return sentences.filter((sentence) => sentence !== "").join(" ");
}

function listKeys(isListed: (label: LabelDefinition) => boolean): string {
  return labels
    .filter(isListed)
    .map(({ key }) => code(key))
    .join(", ");
}
