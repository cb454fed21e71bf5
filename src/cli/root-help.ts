/** Formats `shoal --help`: the everyday path, and then all commands by their subject. */
import { everydayPath, formatExamples } from "./examples.ts";
import type { FlagSpec } from "./flag.ts";
import { flagHelp } from "./help.ts";

interface Entry {
  readonly name: string;
  readonly summary: string;
}

/** The packages make a manual page for each entry under a title that ends with "Commands". */
const subjects: Readonly<Record<string, string>> = {
  "Application Commands": "stack service http volume secret network registry",
  "Monitoring Commands": "logs top alert dashboard events info doctor",
  "Swarm Commands": "swarm node context simulate system raft",
  "Access Commands": "login whoami user issuer quota audit",
  "Container and Image Commands": "ps inspect image images load import tag rmi",
};

export function formatRootHelp(entries: readonly Entry[], flags: readonly FlagSpec[]): string {
  const summaries = new Map(entries.map(({ name, summary }) => [name, summary]));
  const groups = Object.entries(subjects).map(
    ([title, names]) => [title, names.split(" ")] as const,
  );
  const listed = new Set(groups.flatMap(([, names]) => names));
  const others = [...summaries.keys()].filter((name) => !listed.has(name)).sort();
  const sections = [...groups, ["Other Commands", others] as const].map(([title, names]) =>
    [`${title}:`, ...names.map((name) => `  ${name.padEnd(11)} ${summaries.get(name)}`)].join("\n"),
  );
  return `${[
    "Usage:  shoal [OPTIONS] COMMAND",
    "Deploy Compose projects to a swarm of your own servers, and keep them running",
    `Everyday Use:\n${formatExamples(everydayPath)}`,
    ...sections,
    "Migration:\n  import docker  Take over the services, containers and volumes of Docker",
    `Global Options:\n${flagHelp(flags)}`,
    "Run 'shoal COMMAND --help' for more information on a command.",
  ].join("\n\n")}\n`;
}
