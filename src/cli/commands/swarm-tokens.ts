/**
 * `shoal swarm join-token create`, `ls` and `rm` manage tokens that have an expiry time, a use
 * limit and settings for the joining node.
 */
import { failure } from "../../lib/errors.ts";
import type { InfoJson } from "../../specs/engine-types.ts";
import { parseKeyValuePairs } from "../../specs/values.ts";
import { printLine } from "../cli.ts";
import { cloudConfig, type PackageSource, parsePackageSource } from "../cloud-init.ts";
import type { CommandSpec } from "../command.ts";
import { listFormatFlag, quietFlag } from "../common-flags.ts";
import { forEach } from "../each.ts";
import type { Flags } from "../flag.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { humanDuration, timeAgo } from "../output/units.ts";

interface JoinTokenJson {
  readonly ID: string;
  readonly Role: string;
  readonly CreatedAt: string;
  readonly ExpiresAt: string | null;
  readonly Uses: number;
  readonly UsesMax: number | null;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Availability: string | null;
  readonly State: string;
  /** The token itself, which only `create` returns. */
  readonly Token?: string;
}
const joinTokensPath = "/shoal/v1/swarm/join-tokens";
/**
 * The default lifetime of a token in cloud-init user data. It is short because user data stays
 * readable through the cloud's metadata service.
 */
const userDataExpiryNs = 3_600e9;

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] (worker|manager)",
  summary: "Create a join token with an expiry time, a use limit or node settings",
  arguments: [1, 1],
  flags: [
    {
      name: "availability",
      kind: "string",
      help: 'Availability of nodes that join with the token ("active", "pause", "drain")',
    },
    {
      name: "allow-manager",
      kind: "bool",
      help: "Allow a manager token in cloud-init user data",
    },
    {
      name: "expires",
      kind: "long-duration",
      help: "Time until the token expires (default: never, or 1h for cloud-init)",
    },
    {
      name: "format",
      kind: "string",
      help: '"cloud-init" prints user data that installs Shoal and joins the swarm',
    },
    { name: "label", short: "l", kind: "list", help: "Labels for nodes that join with the token" },
    { name: "package-sha256", kind: "string", help: "SHA-256 of the package, for cloud-init" },
    { name: "package-url", kind: "string", help: "URL of Shoal's .deb, for cloud-init" },
    quietFlag("Only display token"),
    {
      name: "uses",
      kind: "uint",
      help: "Number of nodes that may join with the token (default: unlimited, or 1 for cloud-init)",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const expires = flags.durationNs("expires");
    if (expires !== null && expires <= 0) throw failure("invalid", "--expires must be positive");
    if (flags.number("uses") === 0) throw failure("invalid", "--uses must be positive");
    const source = cloudInitSource(flags, args[0] ?? "");
    const created = await cli.engine().json<JoinTokenJson>("POST", `${joinTokensPath}/create`, {
      body: {
        Role: args[0] ?? "",
        ExpiresIn: expires ?? (source === null ? 0 : userDataExpiryNs),
        Uses: flags.number("uses") ?? (source === null ? 0 : 1),
        Labels: parseKeyValuePairs(flags.list("label")),
        Availability: flags.text("availability") ?? "",
      },
    });
    if (flags.isEnabled("quiet")) {
      printLine(cli, created.Token ?? "");
      return 0;
    }
    const { Swarm } = await cli.engine().json<InfoJson>("GET", "/info");
    if (source !== null) {
      const managers = (Swarm?.RemoteManagers ?? []).flatMap(({ Addr }) => Addr ?? []);
      cli.out.write(cloudConfig(created.Token ?? "", managers, source));
      return 0;
    }
    const manager = Swarm?.RemoteManagers?.find(({ NodeID }) => NodeID === Swarm.NodeID);
    printLine(cli, `To add a ${created.Role} to this swarm, run the following command:\n`);
    printLine(cli, `    docker swarm join --token ${created.Token} ${manager?.Addr ?? ""}\n`);
    return 0;
  },
};

/** Returns the package for `--format cloud-init`, or null without that flag. */
function cloudInitSource(flags: Flags, role: string): PackageSource | null {
  const format = flags.text("format");
  if (format === null) {
    const cloudInitFlag = ["allow-manager", "package-url", "package-sha256"].find((name) =>
      flags.has(name),
    );
    if (cloudInitFlag !== undefined)
      throw failure("invalid", `--${cloudInitFlag} needs --format cloud-init`);
    return null;
  }
  if (format !== "cloud-init") {
    throw failure("invalid", `invalid --format "${format}": the only format is cloud-init`);
  }
  if (flags.isEnabled("quiet")) throw failure("invalid", "--quiet and --format cannot be combined");
  if (role === "manager" && !flags.isEnabled("allow-manager")) {
    throw failure(
      "invalid",
      "user data stays readable on the host, even from containers; join the node as a worker and promote it, or add --allow-manager",
    );
  }
  return parsePackageSource(flags.text("package-url"), flags.text("package-sha256"));
}

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List created join tokens",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const tokens = await cli.engine().json<JoinTokenJson[]>("GET", joinTokensPath);
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout(cli.now()), tokens, format));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "TOKEN [TOKEN...]",
  summary: "Revoke one or more join tokens",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (reference) => {
      await cli.engine().json("DELETE", `${joinTokensPath}/${encodeURIComponent(reference)}`);
      printLine(cli, reference);
    }),
};

export const tokenCommands: readonly CommandSpec[] = [create, ls, rm];

function layout(nowMs: number): ListLayout<JoinTokenJson> {
  return {
    columns: {
      ID: { header: "ID", value: ({ ID }) => ID },
      Role: { header: "ROLE", value: ({ Role }) => Role },
      State: { header: "STATE", value: ({ State }) => State },
      Uses: { header: "USES", value: ({ Uses, UsesMax }) => `${Uses}/${UsesMax ?? "any"}` },
      Expires: { header: "EXPIRES", value: (token) => expiryText(token, nowMs) },
      CreatedAt: { header: "CREATED", value: ({ CreatedAt }) => timeAgo(CreatedAt, nowMs) },
      Labels: {
        header: "LABELS",
        value: ({ Labels }) =>
          Object.entries(Labels)
            .map((pair) => pair.join("="))
            .join(","),
      },
      Availability: { header: "AVAILABILITY", value: ({ Availability }) => Availability ?? "" },
    },
    table: ["ID", "Role", "State", "Uses", "Expires", "CreatedAt", "Labels", "Availability"],
    quiet: "ID",
  };
}

function expiryText({ ExpiresAt }: JoinTokenJson, nowMs: number): string {
  if (ExpiresAt === null) return "never";
  const remainingMs = Date.parse(ExpiresAt) - nowMs;
  return remainingMs <= 0
    ? timeAgo(ExpiresAt, nowMs)
    : `in ${humanDuration(remainingMs).toLowerCase()}`;
}
