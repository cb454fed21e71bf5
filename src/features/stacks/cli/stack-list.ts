/** `shoal stack ls` and `shoal stack ps`. */

import type { Cli } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import {
  filterFlag,
  listFormatFlag,
  noResolveFlag,
  noTruncFlag,
  quietFlag,
} from "../../../cli/common-flags.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { printTasks } from "../../../cli/output/tasks.ts";
import { naturalOrder } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { parseFilterFlags } from "../../../specs/values.ts";
import { formatExpiry } from "../../expiry/model/expiry-text.ts";
import type { StackJson } from "../../expiry/model/stack-json.ts";
import { stackLabel } from "../files/stack.ts";
import { isUnknownRoute } from "./review.ts";

const dockerLayout: ListLayout<StackJson> = {
  columns: {
    Name: { header: "NAME", value: ({ Name }) => Name },
    Services: { header: "SERVICES", value: ({ Services }) => String(Services) },
  },
  table: ["Name", "Services"],
  quiet: "Name",
};

const expiryLayout: ListLayout<StackJson> = {
  columns: {
    ...dockerLayout.columns,
    Expires: {
      header: "EXPIRES",
      value: ({ ExpiresAt }) => (ExpiresAt === null ? "never" : formatExpiry(ExpiresAt)),
    },
  },
  table: ["Name", "Services", "Expires"],
  quiet: "Name",
};

/** An earlier release, or dockerd, knows stacks only as a label of services. */
async function fetchStacks(cli: Cli): Promise<StackJson[]> {
  try {
    return await cli.engine().unversionedJson<StackJson[]>("GET", "/shoal/v1/stacks");
  } catch (error) {
    if (!isUnknownRoute(error)) throw error;
  }
  const query = { filters: filterQuery({ label: { [stackLabel]: true } }) };
  const counts = new Map<string, number>();
  for (const { Spec } of await cli.engine().json<ServiceJson[]>("GET", "/services", { query })) {
    const name = Spec.Labels?.[stackLabel] ?? "";
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return [...counts].map(([Name, Services]) => ({ Name, Services, ExpiresAt: null }));
}

export const stackLs: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List stacks",
  arguments: [0, 0],
  flags: [listFormatFlag],
  run: async ({ cli, flags }) => {
    const stacks = (await fetchStacks(cli)).sort((a, b) => naturalOrder(a.Name, b.Name));
    const format = flags.text("format");
    // The output is that of the Docker CLI while no stack expires.
    const hasDates = stacks.some(({ ExpiresAt }) => ExpiresAt !== null);
    const layout = hasDates || format?.includes(".Expires") ? expiryLayout : dockerLayout;
    cli.out.write(renderList(layout, stacks, { format, quiet: false }));
    return 0;
  },
};

export const stackPs: CommandSpec = {
  name: "ps",
  usage: "[OPTIONS] STACK",
  summary: "List the tasks in the stack",
  arguments: [1, 1],
  flags: [
    filterFlag,
    listFormatFlag,
    noResolveFlag,
    noTruncFlag,
    quietFlag("Only display task IDs"),
  ],
  run: async ({ cli, args: [stack = ""], flags }) => {
    const filters = parseFilterFlags([...flags.list("filter"), `label=${stackLabel}=${stack}`]);
    const query = { filters: filterQuery(filters) };
    const tasks = await cli.engine().json<TaskJson[]>("GET", "/tasks", { query });
    if (tasks.length === 0) throw failure("not-found", `nothing found in stack: ${stack}`);
    await printTasks(cli, tasks, {
      format: flags.text("format"),
      quiet: flags.isEnabled("quiet"),
      noTrunc: flags.isEnabled("no-trunc"),
      noResolve: flags.isEnabled("no-resolve"),
    });
    return 0;
  },
};
