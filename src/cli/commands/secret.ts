/** The `shoal secret` commands, for a computer without the Docker CLI. */
import { failure } from "../../lib/errors.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { parseFilterFlags, parseKeyValuePairs } from "../../specs/values.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import type { CommandSpec } from "../command.ts";
import { filterFlag, listFormatFlag, quietFlag } from "../common-flags.ts";
import { forEach } from "../each.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { humanDuration, naturalOrder } from "../output/units.ts";
import { readFileOrInput } from "../user-file.ts";

interface SecretJson {
  readonly ID: string;
  readonly CreatedAt: string;
  readonly UpdatedAt: string;
  readonly Version: { readonly Index: number };
  readonly Spec: { readonly Name: string; readonly Labels?: Readonly<Record<string, string>> };
}

/** Returns the content in base64. */
async function readContent(cli: Cli, file: string): Promise<string> {
  const data = await readFileOrInput(file, cli.input);
  if (data.length > 0) return data.toString("base64");
  throw failure("invalid", `error reading from ${file === "-" ? "STDIN" : file}: data is empty`);
}

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] SECRET FILE|-",
  summary: "Create a secret from a file or STDIN as content",
  arguments: [2, 2],
  flags: [{ name: "label", short: "l", kind: "list", help: "Secret labels" }],
  run: async ({ cli, args: [name, file = ""], flags }) => {
    const Data = await readContent(cli, file);
    const Labels = parseKeyValuePairs(flags.list("label"));
    const body = { Name: name, Labels, Data };
    const { ID } = await cli.engine().json<{ ID: string }>("POST", "/secrets/create", { body });
    printLine(cli, ID);
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List secrets",
  arguments: [0, 0],
  flags: [filterFlag, listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const query = { filters: filterQuery(parseFilterFlags(flags.list("filter"))) };
    const secrets = await cli.engine().json<SecretJson[]>("GET", "/secrets", { query });
    secrets.sort((a, b) => naturalOrder(a.Spec.Name, b.Spec.Name));
    const ago = (time: string) => `${humanDuration(cli.now() - Date.parse(time))} ago`;
    const layout: ListLayout<SecretJson> = {
      columns: {
        CreatedAt: { header: "CREATED", value: ({ CreatedAt }) => ago(CreatedAt) },
        ID: { header: "ID", value: ({ ID }) => ID },
        Name: { header: "NAME", value: ({ Spec }) => Spec.Name },
        UpdatedAt: { header: "UPDATED", value: ({ UpdatedAt }) => ago(UpdatedAt) },
      },
      table: ["ID", "Name", "CreatedAt", "UpdatedAt"],
      quiet: "ID",
    };
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout, secrets, format));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "SECRET [SECRET...]",
  summary: "Remove one or more secrets",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (name) => {
      await cli.engine().json("DELETE", `/secrets/${encodeURIComponent(name)}`);
      printLine(cli, name);
    }),
};

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS] SECRET FILE|-",
  summary: "Replace the content of a secret, and update the services that use it",
  arguments: [2, 2],
  flags: [{ name: "label-add", kind: "list", help: "Add or update a secret label" }],
  run: async ({ cli, args: [name = "", file = ""], flags }) => {
    const Data = await readContent(cli, file);
    const path = `/secrets/${encodeURIComponent(name)}`;
    const { ID, Version, Spec } = await cli.engine().json<SecretJson>("GET", path);
    const Labels = { ...Spec.Labels, ...parseKeyValuePairs(flags.list("label-add")) };
    if (readLabel(shoalLabels.renew, Labels) !== "auto") {
      throw failure(
        "invalid",
        `secret ${Spec.Name} is immutable; to allow new content, run "shoal secret update --label-add ${shoalLabels.renew.key}=auto ${Spec.Name} ${file}"`,
      );
    }
    const [query, body] = [{ version: String(Version.Index) }, { ...Spec, Labels, Data }];
    await cli.engine().json("POST", `/secrets/${ID}/update`, { query, body });
    printLine(cli, name);
    return 0;
  },
};

export const secretCommands: readonly CommandSpec[] = [create, ls, rm, update];
