/** Renders llms.txt, in the format of llmstxt.org, from the index of the manual. */
import { readFileSync } from "node:fs";
import { posix } from "node:path";

const introduction = `# Shoal

> Shoal is a container orchestrator for Linux that replaces Docker's swarm mode. It implements the Docker Engine API, and \`shoal stack deploy\` builds and runs a Compose project on your own servers.

This file is generated from docs/README.md by \`npm run reference\`. Its links are relative to the root of the repository.

For coding agents and scripts:

- Shoal's options are labels with the prefix \`shoal.\`. Those of a service belong in \`deploy.labels\`. A service is named \`STACK_SERVICE\`, such as \`shop_web\`. Every command describes its flags with \`--help\`.
- Plan first. \`shoal stack plan --format json\` changes no service, but builds missing images unless you add \`--no-build\`. It exits with 0 without changes, with 2 if there are changes, and with 1 after an error or if a task would not fit. Read its \`Warnings\` and \`Losses\`. Values that may be secret are hidden.
- Deploy with \`shoal stack deploy --format json --fail-on-loss\`, and add \`--if-unchanged TOKEN\` with the plan's \`Token\` to deploy only what you have reviewed. Without \`--fail-on-loss\`, a command that has no terminal accepts losses, such as a volume that is no longer mounted.
- \`shoal stack deploy\` and \`shoal stack rollback\` then print one JSON document on stdout, also after a failure. They exit with 0 on success, 1 after a failure, 125 for an invalid flag and 130 after an interrupt. A project's deployment waits for its result. A rollback, or a deployment with \`--compose-file\`, needs \`--wait\`. The \`Outcome\` \`detached\` means only that the change was accepted.
- Decide by \`Error.Code\`, and never by the text of a message, which any release can change. \`Error.Diagnosis.Actions\` has the advised commands. Replace their \`Placeholders\`, and ask a person before you run one whose \`Loses\` is set. Only an admin can run the action of \`missing-grants\`.
- To find out why a service does not run, use \`shoal service explain SERVICE --format json\`, and \`shoal logs SERVICE\`. A rollback restores settings, and not data.

## For programs

- [The output of a deployment](docs/reference/json-output.md): The JSON document, its outcomes and its error codes
- [Plans](docs/reference/stack-files.md#plans): The keys of a change, and the values that are hidden
- [JSON Schema of the labels](docs/reference/labels.schema.json): For the labels of a Compose file`;

export function renderLlms(): string {
  const sections = readFileSync("docs/README.md", "utf8").split(/^## /m).slice(1);
  const lists = sections.map((section) => {
    const [title, ...lines] = section.split("\n");
    return `## ${title}\n\n${[...new Set(lines.flatMap(listEntries))].join("\n")}`;
  });
  return `${[introduction, ...lists].join("\n\n")}\n`;
}

/** The first cell of a table's row, such as a subject or a symptom, describes its links. */
function listEntries(line: string): string[] {
  const note = /^\| ([^|[]+) \|/.exec(line)?.[1];
  return [...line.matchAll(/\[([^\]]+)\]\(([^)#][^)]*)\)/g)].map(([, text, link = ""]) => {
    const path = posix.join("docs", link);
    const title = path.endsWith(".md") && /^# (.+)/.exec(readFileSync(path, "utf8"))?.[1];
    return `- [${title || text}](${path})${note === undefined ? "" : `: ${note}`}`;
  });
}
