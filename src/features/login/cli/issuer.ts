/** `shoal issuer` manages the OpenID Connect providers whose ID tokens the swarm accepts. */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { inspectFormatFlag, listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import { forEach } from "../../../cli/each.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { inspectAll } from "../../../cli/output/inspect.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { readUserFile } from "../../../cli/user-file.ts";
import { failure } from "../../../lib/errors.ts";
import { type IssuerJson, type IssuerSpecJson, issuersPath } from "../model/issuer-json.ts";

const settingFlags: readonly FlagSpec[] = [
  {
    name: "ca",
    kind: "string",
    help: "File with the CA certificate of the provider, if the managers do not trust it already",
  },
  {
    name: "client-id",
    kind: "string",
    help: "Client ID of the swarm at the provider; with it people sign in, and without it pipelines do",
  },
  {
    name: "scope",
    kind: "list",
    help: "Scope to request (default: those of email, profile and groups that the provider offers)",
  },
  { name: "secret", kind: "string", help: "Name of the secret that holds the client secret" },
];

const add: CommandSpec = {
  name: "add",
  usage: "[OPTIONS] NAME URL",
  summary: "Accept the ID tokens of an OpenID Connect provider",
  arguments: [2, 2],
  flags: settingFlags,
  run: async ({ cli, args: [name = "", url = ""], flags }) => {
    const empty = { Name: name, URL: url, ClientID: "", Secret: "", Scopes: [], CA: "" };
    await cli.engine().json("POST", `${issuersPath}/create`, { body: applyFlags(empty, flags) });
    printLine(cli, name);
    const issuer = await fetchIssuer(cli, name);
    const dependents = describeDependents(issuer);
    if (dependents !== "")
      warn(cli, `WARNING: the existing rules of ${dependents} now apply to ${url}.`);
    for (const line of describeNextSteps(issuer)) warn(cli, line);
    return 0;
  },
};

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS] NAME",
  summary: "Change the settings of an issuer, and keep its logins",
  arguments: [1, 1],
  flags: settingFlags,
  run: async ({ cli, args: [name = ""], flags }) => {
    const { Spec, Version } = await fetchIssuer(cli, name);
    await cli.engine().json("POST", `${issuerPath(name)}/update`, {
      query: { version: String(Version.Index) },
      body: applyFlags(Spec, flags),
    });
    printLine(cli, name);
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List issuers",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display names")],
  run: async ({ cli, flags }) => {
    const issuers = await cli.engine().json<IssuerJson[]>("GET", issuersPath);
    issuers.sort((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout, issuers, format));
    return 0;
  },
};

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] NAME [NAME...]",
  summary:
    "Display the settings of issuers, with the audience, the redirect URI and the CA's fingerprint",
  arguments: [1, null],
  flags: [inspectFormatFlag],
  run: ({ cli, args, flags }) =>
    inspectAll(cli, args, flags.text("format"), (name) => fetchIssuer(cli, name)),
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "NAME [NAME...]",
  summary: "Remove one or more issuers and revoke their logins",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (name) => {
      const dependents = describeDependents(await fetchIssuer(cli, name));
      await cli.engine().json("DELETE", issuerPath(name));
      printLine(cli, name);
      if (dependents === "") return;
      warn(
        cli,
        `WARNING: the rules of ${dependents} for ${name} admit nobody until an issuer has that name again.`,
      );
    }),
};

export const issuerCommands: GroupSpec["commands"] = [add, inspect, ls, rm, update];

async function fetchIssuer(cli: Cli, name: string): Promise<IssuerJson> {
  const issuers = await cli.engine().json<IssuerJson[]>("GET", issuersPath);
  const issuer = issuers.find(({ Spec }) => Spec.Name === name);
  if (issuer === undefined) throw failure("not-found", `issuer ${name} not found`);
  return issuer;
}

function issuerPath(name: string): string {
  return `${issuersPath}/${encodeURIComponent(name)}`;
}

function applyFlags(spec: IssuerSpecJson, flags: Flags): IssuerSpecJson {
  const caPath = flags.text("ca");
  const ca = caPath ? readUserFile(caPath).toString() : caPath;
  if (caPath && ca === "") throw failure("invalid", `${caPath} is empty`);
  // An unset variable must not turn an issuer for people into one for pipelines.
  if (flags.text("client-id") === "") throw failure("invalid", "--client-id must not be empty");
  const scopes = flags.list("scope").flatMap((text) => text.split(/[\s,]+/).filter(Boolean));
  return {
    ...spec,
    ClientID: flags.text("client-id") ?? spec.ClientID,
    Secret: flags.text("secret") ?? spec.Secret,
    Scopes: flags.has("scope") ? scopes : spec.Scopes,
    CA: ca ?? spec.CA,
  };
}

function describeDependents({ Users, Services }: IssuerJson): string {
  const names = [
    ...Users.map((name) => `user ${name}`),
    ...Services.map((name) => `service ${name}`),
  ];
  return names.length > 10
    ? `${names.slice(0, 10).join(", ")} and ${names.length - 10} more`
    : names.join(", ");
}

function describeNextSteps({ Spec, Audience, RedirectURI }: IssuerJson): readonly string[] {
  const admit = (who: string) =>
    `Admit ${who} with "shoal user update USER --trust-add ${Spec.Name}:CLAIM=VALUE".`;
  if (Spec.ClientID === "")
    return [`The tokens must have the audience ${Audience}.`, admit("a pipeline")];
  return [
    RedirectURI === ""
      ? `WARNING: people cannot sign in until the dashboard has a host name. Run "shoal swarm update --http-dashboard NAME", and register the redirect URI https://NAME/login/callback at the provider.`
      : `Register the redirect URI ${RedirectURI} at the provider.`,
    admit("people"),
  ];
}

const layout: ListLayout<IssuerJson> = {
  columns: {
    Name: { header: "NAME", value: ({ Spec }) => Spec.Name },
    URL: { header: "URL", value: ({ Spec }) => Spec.URL },
    For: { header: "FOR", value: ({ Spec }) => (Spec.ClientID === "" ? "pipelines" : "people") },
    ClientID: { header: "CLIENT ID", value: ({ Spec }) => Spec.ClientID },
    Users: { header: "USERS", value: ({ Users }) => Users.join(",") },
    Sites: { header: "SITES", value: ({ Services }) => String(Services.length) },
  },
  table: ["Name", "URL", "For", "ClientID", "Users", "Sites"],
  quiet: "Name",
};
