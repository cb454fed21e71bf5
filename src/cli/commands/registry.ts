/** `shoal registry` manages the registry logins that the swarm stores, and the tokens for its own registry. */
import { text } from "node:stream/consumers";
import { failure } from "../../lib/errors.ts";
import { describeLoginScope } from "../../model/registry-login.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandSpec, GroupSpec } from "../command.ts";
import { listFormatFlag, quietFlag } from "../common-flags.ts";
import type { Flags } from "../flag.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { readSecret } from "../read-secret.ts";

type LoginJson = Readonly<Record<"Host" | "Stack" | "Username" | "Program" | "UpdatedAt", string>>;

const loginsPath = "/shoal/v1/registry-logins";

const login: CommandSpec = {
  name: "login",
  usage: "[OPTIONS] HOST",
  summary: "Store or replace the login with which the swarm's nodes pull from a registry",
  arguments: [1, 1],
  flags: [
    { name: "password", short: "p", kind: "string", help: "Password or access token" },
    { name: "password-stdin", kind: "bool", help: "Read the password from standard input" },
    {
      name: "program",
      kind: "string",
      help: "Run docker-credential-PROGRAM on the node instead of storing a password",
    },
    { name: "stack", kind: "string", help: "Use the login only for the services of this stack" },
    { name: "username", short: "u", kind: "string", help: "User name" },
  ],
  run: async ({ cli, args: [host = ""], flags }) => {
    const stack = readStack(flags);
    const body = {
      Host: host,
      Stack: stack,
      Program: flags.text("program") ?? "",
      Username: flags.text("username") ?? "",
      Password: await readPassword(cli, flags),
    };
    const { Host, Warnings } = await cli
      .engine()
      .json<{ Host: string; Warnings: string[] }>("POST", loginsPath, { body });
    for (const warning of Warnings) cli.err.write(`WARNING: ${warning}\n`);
    printLine(cli, `Stored the login of ${describeLoginScope({ stack })} for ${Host}`);
    return 0;
  },
};

const logout: CommandSpec = {
  name: "logout",
  usage: "[OPTIONS] HOST",
  summary: "Remove a stored login",
  arguments: [1, 1],
  flags: [{ name: "stack", kind: "string", help: "Remove the login of this stack" }],
  run: async ({ cli, args: [host = ""], flags }) => {
    const stack = readStack(flags);
    const path = `${loginsPath}/${encodeURIComponent(host)}`;
    await cli.engine().json("DELETE", path, { query: { stack } });
    printLine(cli, `Removed the login of ${describeLoginScope({ stack })} for ${host}`);
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List the stored logins, without their passwords",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display hosts")],
  run: async ({ cli, flags }) => {
    const logins = await cli.engine().json<LoginJson[]>("GET", loginsPath);
    logins.sort((a, b) => (`${a.Host} ${a.Stack}` < `${b.Host} ${b.Stack}` ? -1 : 1));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout, logins, format));
    return 0;
  },
};

const token: CommandSpec = {
  name: "token",
  usage: "",
  summary: "Print a password with which this user can log in to the built-in registry for an hour",
  arguments: [0, 0],
  run: async ({ cli }) => {
    const { Token } = await cli
      .engine()
      .json<{ Token: string }>("POST", "/shoal/v1/registry-token");
    printLine(cli, Token);
    return 0;
  },
};

export const registryCommands: GroupSpec["commands"] = [login, logout, ls, token];

/** An empty value, as from an unset shell variable, must not select the whole swarm. */
function readStack(flags: Flags): string {
  const stack = flags.text("stack");
  if (stack === "") throw failure("invalid", "--stack requires the name of a stack");
  return stack ?? "";
}

async function readPassword(cli: Cli, flags: Flags): Promise<string> {
  const password = flags.text("password");
  const readsInput = flags.isEnabled("password-stdin");
  if (password !== null && readsInput) {
    throw failure("invalid", "--password and --password-stdin are mutually exclusive");
  }
  if (!flags.text("username") && !flags.text("program")) {
    throw failure("invalid", "specify --username, or a credential helper with --program");
  }
  // A service account key spans several lines.
  if (readsInput) return (await text(cli.input())).replace(/\r?\n$/, "");
  return password ?? (flags.text("program") ? "" : await readSecret(cli, "Password: "));
}

const layout: ListLayout<LoginJson> = {
  columns: {
    Host: { header: "HOST", value: ({ Host }) => Host },
    Stack: { header: "STACK", value: ({ Stack }) => Stack },
    Username: { header: "USERNAME", value: ({ Username }) => Username },
    Program: { header: "PROGRAM", value: ({ Program }) => Program },
    UpdatedAt: { header: "UPDATED", value: ({ UpdatedAt }) => UpdatedAt.replace(/\.\d+/, "") },
  },
  table: ["Host", "Stack", "Username", "Program", "UpdatedAt"],
  quiet: "Host",
};
