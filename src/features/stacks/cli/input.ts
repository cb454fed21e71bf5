/** Gets what `shoal stack deploy` and `plan` work on, from stack files or from a Compose project. */

import { type Cli, warn } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import type { Flags } from "../../../cli/flag.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { failure } from "../../../lib/errors.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import { findSpecProblems } from "../backend/spec-problems.ts";
import type { DesiredStack } from "../files/desired-stack.ts";
import { stackLabel } from "../files/stack.ts";
import { warnAboutDatabasePorts, warnAboutDatabaseStorage } from "../project/databases.ts";
import { toObjectName } from "../project/names.ts";
import type { ProjectNote } from "../project/note.ts";
import { beginPeriod, planStack, type StackOptions } from "./deploy.ts";
import { isProjectMode, parseStackOptions } from "./flags.ts";
import { loadStack, type StackInput } from "./load.ts";
import { loadProject } from "./load-project.ts";
import { type BuildJson, prepareImages } from "./project-images.ts";

/** What a setting of a project has become. */
export interface NoteJson {
  readonly Kind: Exclude<ProjectNote["kind"], "warning">;
  readonly Service: string | null;
  readonly Message: string;
}

export interface CommandInput extends StackInput {
  readonly options: StackOptions;
  /** Null for stack files. */
  readonly project: {
    readonly directory: string;
    readonly builds: readonly BuildJson[];
    readonly notes: readonly NoteJson[];
  } | null;
  /** The warnings that a plan adds to the manager's. A deployment has already printed its own. */
  readonly warnings: readonly string[];
}

export async function readInput(
  cli: Cli,
  argument: string | null,
  flags: Flags,
  command: "deploy" | "plan",
): Promise<CommandInput> {
  const options = parseStackOptions(flags);
  if (!isProjectMode(flags)) {
    const input = await loadStack(cli, argument, flags);
    const warnings = warnAboutDatabasePorts(input.stack.services, false);
    return { ...input, options, project: null, warnings };
  }
  const project = await loadProject(cli, argument, flags);
  const { directory, locate, restartsWith } = project;
  const toName = (key: string | null) =>
    key === null ? null : toObjectName(project.stack.name, key);
  const warnings = [
    ...project.notes.flatMap(({ kind, service, message }) =>
      kind !== "warning"
        ? []
        : service === null
          ? message
          : `service ${toName(service)}: ${message}`,
    ),
    ...warnAboutDatabasePorts(project.stack.services, true),
    ...warnAboutDatabaseStorage(project.stack.services),
    ...(options.prune ? [] : await warnAboutOrphans(cli, project.stack)),
  ];
  for (const warning of command === "deploy" ? warnings : [])
    warn(cli, `WARNING: ${escapeLine(warning)}`);
  const prepare = async () => {
    // Only the manager may refuse a value, and it should do so before a long build.
    if (findSpecProblems(project.stack, []).next().done !== true) {
      await planStack(cli, project.stack, { ...options, resolveImage: "never", showValues: false });
    }
    const hasSources = project.builds.length + project.fileSources.length > 0;
    if (hasSources && command === "deploy") await beginPeriod(cli, project.stack.name, options);
    return await prepareImages(cli, project, {
      runsBuilds: !flags.isEnabled("no-build"),
      withRegistryAuth: options.withRegistryAuth,
      isQuiet: flags.isEnabled("quiet"),
      followsPolicies: !flags.has("resolve-image"),
      pullsBaseImages: flags.text("resolve-image") === "always",
    });
  };
  const { stack, builds } = await prepare().catch((error: unknown) => {
    if (cli.signal.aborted && command === "deploy") warn(cli, "Interrupted; nothing was deployed");
    throw locate(error);
  });
  const needed = builds.flatMap(({ Service, Status }) => (Status === "needed" ? Service : []));
  if (command === "deploy" && needed.length > 0) {
    throw failure(
      "failed-precondition",
      `the swarm has no image of the current source of ${needed.join(", ")}; nothing was deployed; repeat the command without --no-build`,
    );
  }
  const notes = project.notes.flatMap(({ kind, service, message }): NoteJson[] =>
    kind === "warning" ? [] : [{ Kind: kind, Service: toName(service), Message: message }],
  );
  return {
    stack,
    // Its text would have another meaning in the dashboard.
    file: null,
    locate,
    options: { ...options, restartsWith },
    project: { directory, builds, notes },
    warnings,
  };
}

/** A renamed service would otherwise keep running its old version unnoticed. */
async function warnAboutOrphans(cli: Cli, { name, services }: DesiredStack): Promise<string[]> {
  const query = { filters: filterQuery({ label: { [`${stackLabel}=${name}`]: true } }) };
  const existing = await cli.engine().json<ServiceJson[]>("GET", "/services", { query });
  const defined = new Set(services.map(({ Name }) => Name));
  const orphans = existing.flatMap(({ Spec: { Name } }) => (defined.has(Name) ? [] : (Name ?? [])));
  if (orphans.length === 0) return [];
  return [
    `found orphan services, which the project does not define or enable, and which keep running: ${orphans.sort().join(", ")}; remove them with --prune, and add --atomic=false if a new service takes over their ports or host names`,
  ];
}
