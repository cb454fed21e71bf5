/** `shoal user` manages users and their certificates, and `shoal whoami` shows the caller's rights. */

import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { inspectFormatFlag, listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import { forEach } from "../../../cli/each.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { inspectAll } from "../../../cli/output/inspect.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { readUserFile } from "../../../cli/user-file.ts";
import { failure } from "../../../lib/errors.ts";
import { parseHostName } from "../../http/model/label-parsers.ts";
import type { IdentityJson } from "../../login/model/identity.ts";
import { formatRule, parseRule } from "../../login/model/rule.ts";
import { printLoginHints } from "./login-hints.ts";
import { userCa } from "./user-ca.ts";

type ListField = "Stacks" | "Shares" | "Ports" | "Grants";
interface UserSpecJson extends Readonly<Record<ListField, readonly string[]>> {
  readonly Name: string;
  readonly Role: string;
  /** Absent if the user has no rules, because an earlier release refuses the field. */
  readonly Trust?: readonly string[];
}
interface CertificateJson {
  readonly Serial: string;
  readonly ExpiresAt: string;
}
interface UserJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: UserSpecJson;
  readonly Certificates: readonly CertificateJson[];
}
interface IssuedCertificateJson extends CertificateJson {
  readonly Address: string;
  readonly Context: string;
}

const usersPath = "/shoal/v1/users";
const roleFlag: FlagSpec = {
  name: "role",
  kind: "string",
  help: 'Role of the user ("viewer", "operator", "deployer", "admin")',
};
const listFlags: readonly { field: ListField; name: string; help: string }[] = [
  { field: "Stacks", name: "stack", help: "Stack that the user works on (NAME or PREFIX*)" },
  {
    field: "Shares",
    name: "share",
    help: "Network, secret, config, volume, backup destination or volume to copy that the user may use (KIND:NAME)",
  },
  { field: "Ports", name: "ports", help: "Ports that the user may publish (PORT or FIRST-LAST)" },
  {
    field: "Grants",
    name: "grant",
    help: "Additional right (bind:PATH, build, capability:NAME, devices, discover, domain:NAME, host-network, managers, priority, unconfined, volume-options)",
  },
];
const trustFlag = {
  field: "Trust",
  name: "trust",
  help: "Rule by which people or pipelines log in as the user (ISSUER:CLAIM=VALUE[,CLAIM=VALUE...])",
} as const;
const specFlags = [...listFlags, trustFlag];

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] NAME",
  summary: "Create a user",
  arguments: [1, 1],
  flags: [
    { ...roleFlag, default: "viewer" },
    ...specFlags.map(({ name, help }) => ({ name, help, kind: "list" as const })),
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const empty = { Name: name, Role: "viewer", Stacks: [], Shares: [], Ports: [], Grants: [] };
    const body = applyFlags(empty, flags);
    await cli.engine().json("POST", `${usersPath}/create`, { body });
    if (body.Role !== "admin" && body.Stacks.length === 0) {
      warn(
        cli,
        `Warning: ${name} has no stack. Add one with "shoal user update ${name} --stack-add STACK".`,
      );
    }
    printLine(cli, name);
    await printLoginHints(cli, name, flags.list("trust"));
    return 0;
  },
};

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS] NAME",
  summary: "Change the role, stacks, grants or login rules of a user",
  arguments: [1, 1],
  flags: [
    roleFlag,
    ...specFlags.flatMap(({ name, help }): FlagSpec[] => [
      { name, kind: "list", help: `${help}; replaces the current list` },
      { name: `${name}-add`, kind: "list", help: `Add an entry to the list of --${name}` },
      { name: `${name}-rm`, kind: "list", help: `Remove an entry from the list of --${name}` },
    ]),
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const user = await cli.engine().json<UserJson>("GET", userPath(name));
    // An admin has no scope, so a promotion drops the current one.
    const cleared = flags.text("role") === "admin" && {
      Stacks: [],
      Shares: [],
      Ports: [],
      Grants: [],
    };
    await cli.engine().json("POST", `${userPath(user.ID)}/update`, {
      query: { version: String(user.Version.Index) },
      body: applyFlags({ ...user.Spec, ...cleared }, flags),
    });
    printLine(cli, name);
    await printLoginHints(cli, name, [...flags.list("trust"), ...flags.list("trust-add")]);
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List users",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display names")],
  run: async ({ cli, flags }) => {
    const users = await cli.engine().json<UserJson[]>("GET", usersPath);
    users.sort((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    const table = [...layout.table, ...(users.some(({ Spec }) => Spec.Trust) ? ["Trust"] : [])];
    cli.out.write(renderList({ ...layout, table }, users, format));
    return 0;
  },
};

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] NAME [NAME...]",
  summary: "Display the rights, certificates, logins and services of one or more users",
  arguments: [1, null],
  flags: [inspectFormatFlag],
  run: ({ cli, args, flags }) =>
    inspectAll(cli, args, flags.text("format"), (name) =>
      cli.engine().json<UserJson>("GET", userPath(name)),
    ),
};

const context: CommandSpec = {
  name: "context",
  usage: "[OPTIONS] NAME",
  summary: "Issue a certificate, and write a file for `shoal context import` to stdout",
  arguments: [1, 1],
  flags: [
    {
      name: "csr",
      kind: "string",
      help: "Sign this certificate signing request instead of generating a key",
    },
    {
      name: "address",
      kind: "string",
      help: "DNS name or IP address under which the user reaches this manager",
    },
    {
      name: "expires",
      kind: "long-duration",
      help: "Time until the certificate expires, at most 90d",
      default: "12h",
    },
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const expires = flags.durationNs("expires");
    if (expires !== null && expires <= 0) throw failure("invalid", "--expires must be positive");
    if (cli.out.isTTY === true) {
      throw failure(
        "invalid",
        `the context is an archive; redirect it to a file: shoal user context ${name} > ${name}.dockercontext`,
      );
    }
    const csrPath = flags.text("csr");
    const csr = csrPath === null ? "" : readUserFile(csrPath).toString();
    if (csrPath !== null && csr === "") throw failure("invalid", `${csrPath} is empty`);
    const issued = await cli
      .engine()
      .json<IssuedCertificateJson>("POST", `${userPath(name)}/certificate`, {
        body: { ExpiresIn: expires ?? 0, CSR: csr, Host: flags.text("address") ?? "" },
      });
    const archive = Buffer.from(issued.Context, "base64");
    await new Promise<void>((resolve, reject) =>
      cli.raw.out.write(archive, (error) => (error ? reject(error) : resolve())),
    );
    warn(
      cli,
      `Issued certificate ${issued.Serial} for ${issued.Address}. It expires at ${issued.ExpiresAt}.`,
    );
    return 0;
  },
};

const revoke: CommandSpec = {
  name: "revoke",
  usage: "NAME [SERIAL|EMAIL]",
  summary:
    "Revoke one certificate of a user, one person's logins, or all of them and the rights of its tasks",
  arguments: [1, 2],
  run: async ({ cli, args: [name = "", serial] }) => {
    const { Serials, Warnings = [] } = await cli
      .engine()
      .json<{ Serials: string[]; Warnings?: string[] }>("POST", `${userPath(name)}/revoke`, {
        query: { serial },
      });
    if (Serials.length === 0) warn(cli, `User ${name} has no certificates.`);
    for (const revoked of Serials) printLine(cli, revoked);
    for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "NAME [NAME...]",
  summary: "Remove one or more users and revoke their certificates",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (name) => {
      await cli.engine().json("DELETE", userPath(name));
      printLine(cli, name);
    }),
};

export const userCommands: GroupSpec["commands"] = [
  userCa,
  context,
  create,
  inspect,
  ls,
  revoke,
  rm,
  update,
];

export const whoami: CommandSpec = {
  name: "whoami",
  usage: "",
  summary: "Show the user and the rights of this connection",
  arguments: [0, 0],
  run: async ({ cli }) => {
    const self = await cli
      .engine()
      .json<UserSpecJson & Partial<CertificateJson> & { Identity?: IdentityJson }>(
        "GET",
        "/shoal/v1/whoami",
      );
    printField(cli, "User", self.Name);
    if (self.Identity) printField(cli, "Login", `${self.Identity.Name} at ${self.Identity.Issuer}`);
    printField(cli, "Role", self.Role);
    for (const { field } of listFlags) printField(cli, field, self[field].join(", "));
    printField(cli, "Serial", self.Serial ?? "");
    printField(cli, "Expires", self.ExpiresAt ?? "");
    return 0;
  },
};

function printField(cli: Cli, name: string, value: string): void {
  if (value !== "") printLine(cli, `${`${name}:`.padEnd(9)}${value}`);
}

function userPath(name: string): string {
  return `${usersPath}/${encodeURIComponent(name)}`;
}

function applyFlags(spec: UserSpecJson, flags: Flags): UserSpecJson {
  const changesTrust = ["trust", "trust-add", "trust-rm"].some((name) => flags.has(name));
  const lists = (changesTrust ? specFlags : listFlags).map(({ field, name }) => {
    const current = flags.has(name) ? flags.list(name) : (spec[field] ?? []);
    const hasEntry = field === "Trust" ? hasRule : hasRight;
    const removed = flags.list(`${name}-rm`);
    const missing = removed.find((entry) => !hasEntry(current, entry));
    if (missing !== undefined) {
      throw failure("invalid", `--${name}-rm ${missing}: user ${spec.Name} has no such entry`);
    }
    const kept = current.filter((entry) => !hasEntry(removed, entry));
    return [field, [...kept, ...flags.list(`${name}-add`)]];
  });
  return { ...spec, Role: flags.text("role") ?? spec.Role, ...Object.fromEntries(lists) };
}

function hasRule(list: readonly string[], entry: string): boolean {
  const normalize = (text: string) => formatRule(parseRule(text));
  return list.some((other) => normalize(other) === normalize(entry));
}

/** The grant of a domain has several spellings, such as `domain:Example.com.`. */
function hasRight(list: readonly string[], entry: string): boolean {
  const normalize = (text: string) =>
    text.startsWith("domain:") ? `domain:${parseHostName(text.slice(7)) ?? text}` : text;
  return list.some((other) => normalize(other) === normalize(entry));
}

const layout: ListLayout<UserJson> = {
  columns: {
    ID: { header: "ID", value: ({ ID }) => ID },
    Name: { header: "NAME", value: ({ Spec }) => Spec.Name },
    Role: { header: "ROLE", value: ({ Spec }) => Spec.Role },
    Stacks: { header: "STACKS", value: ({ Spec }) => Spec.Stacks.join(",") },
    Shares: { header: "SHARES", value: ({ Spec }) => Spec.Shares.join(",") },
    Ports: { header: "PORTS", value: ({ Spec }) => Spec.Ports.join(",") },
    Grants: { header: "GRANTS", value: ({ Spec }) => Spec.Grants.join(",") },
    Trust: { header: "TRUST", value: ({ Spec }) => Spec.Trust?.join(" ") ?? "" },
    Certificates: {
      header: "CERTIFICATES",
      value: ({ Certificates }) => Certificates.map(({ Serial }) => Serial).join(","),
    },
    // The time at which the user loses access, unless a new certificate is issued.
    Expires: {
      header: "EXPIRES",
      value: ({ Certificates }) =>
        Certificates.map(({ ExpiresAt }) => ExpiresAt)
          .sort()
          .at(-1) ?? "",
    },
  },
  table: ["Name", "Role", "Stacks", "Shares", "Ports", "Grants", "Certificates", "Expires"],
  quiet: "Name",
};
