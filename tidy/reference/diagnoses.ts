/** Renders the page on diagnoses, with the cause codes. */
import { causeCodes } from "../../src/lib/cause-codes.ts";
import { code, compareText, renderPage, renderTable } from "./markdown.ts";

const introduction = `A diagnosis gives a program the meaning of a message. A later release can reword any message, and add fields and codes, but a code keeps its meaning.`;

const sources = renderTable(
  ["Message", "Command", "`Code` without a specific cause"],
  [
    ["The state of a service", "`shoal service explain --format health`", "Its `State`"],
    ["An alert", "`shoal alert explain --format json`, or a webhook", "Its `Rule`"],
    [
      "A deployment's error or warning",
      "[`shoal stack deploy --format json`](json-output.md)",
      "The code of the error",
    ],
    ["A failed revision", "`GET /shoal/v1/stacks/{name}/history`", "`deployment-failed`"],
    ["An error of the API", "The field `diagnosis`, beside `message` and `code`", "Its `code`"],
  ],
);

const errors = `The \`code\` of an error is \`invalid\`, \`unauthorized\`, \`forbidden\`, \`not-found\`, \`conflict\`, \`out-of-sequence\`, \`failed-precondition\`, \`not-implemented\`, \`unavailable\` or \`internal\`. An error has no \`diagnosis\` if that would only repeat its code. If one of the commands above fails, it prints an object whose \`Error\` has \`Code\`, \`Message\` and \`Diagnosis\`.`;

const example = `\`\`\`json
{
  "Code": "task-out-of-memory",
  "Objects": [{ "Kind": "service", "Name": "shop_web" }],
  "Actions": [
    {
      "Verb": "service update",
      "Target": { "Kind": "service", "Name": "shop_web" },
      "Command": ["shoal", "service", "update", "--limit-memory", "SIZE", "shop_web"],
      "Placeholders": ["SIZE"],
      "Loses": null,
      "Role": "deployer",
      "Allowed": true
    }
  ]
}
\`\`\``;

const fields = renderTable(
  ["Field", "Meaning"],
  [
    ["`Objects`", "The objects that the message names. Those of other users' stacks are left out."],
    [
      "`Actions`",
      "The commands that the message names. They can be alternatives, and the message can attach a condition to one, such as that a node is powered off.",
    ],
    ["`Command`", "The program and its arguments, without quoting."],
    ["`Placeholders`", "The words of `Command` whose capitals you must replace with a value."],
    [
      "`Loses`",
      "Null if the command gives up no data. Its `Extent` is `all`, `later-writes` for the writes since the time `After`, or `unknown`.",
    ],
    ["`Role`, `Allowed`", "The lowest role that may run the command, and whether you have it."],
  ],
);

export function renderDiagnoses(): string {
  const rows = Object.entries(causeCodes)
    .sort(([a], [b]) => compareText(a, b))
    .map(([name, text]) => [code(name), text]);
  return renderPage("Diagnoses", "src/lib/cause-codes.ts and tidy/reference/diagnoses.ts", [
    introduction,
    sources,
    errors,
    "In the Engine API, the `UpdateStatus` of a service that waits has a `Reason`: `held` for canaries, `paused-by-user`, `queued` behind other parts of its deployment, or `waiting` for a release step or a dependency. The `Status` of a task that fails its readiness check has `IsUnready`.",
    `## Fields\n${example}`,
    fields,
    `## Cause codes\n${renderTable(["Code", "Meaning"], rows)}`,
  ]);
}
