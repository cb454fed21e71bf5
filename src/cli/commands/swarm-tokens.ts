/** `shoal swarm join-token create, ls, rm`: tokens with an end, a number of uses, and what the node becomes. */
import { failure } from "../../lib/errors.ts";
import type { InfoJson } from "../../specs/engine-types.ts";
import { labelMap } from "../../specs/values.ts";
import { printLine } from "../cli.ts";
import { cloudConfig, type PackageSource, parsePackageSource } from "../cloud-init.ts";
import type { CommandSpec } from "../command.ts";
import type { Flags } from "../flag.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { ago, humanDuration } from "../output/units.ts";
import { listFormatFlag, quietFlag } from "./common-flags.ts";
import { forEach } from "./each.ts";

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
  /** Only in the answer to `create`. */
  readonly Token?: string;
}
const path = "/shoal/v1/swarm/join-tokens";
/** A token in user data stays readable from the cloud's metadata service, so it expires after an hour. */
const userDataExpiryNs = 3_600e9;

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] (worker|manager)",
  summary: "Make a join token that ends, and says what its nodes become",
  arguments: [1, 1],
  flags: [
    {
      name: "availability",
      kind: "string",
      help: 'Availability of the nodes that join with it ("active", "pause", "drain")',
    },
    {
      name: "allow-manager",
      kind: "bool",
      help: "Allow a manager's token in cloud-init user data",
    },
    {
      name: "expires",
      kind: "duration",
      help: "Time until it expires (default: never, or 1h for cloud-init)",
    },
    {
      name: "format",
      kind: "string",
      help: '"cloud-init" prints user data that installs Shoal and joins the swarm',
    },
    { name: "label", short: "l", kind: "list", help: "Labels of the nodes that join with it" },
    { name: "package-sha256", kind: "string", help: "SHA-256 of the package, for cloud-init" },
    { name: "package-url", kind: "string", help: "URL of Shoal's .deb, for cloud-init" },
    quietFlag("Only display token"),
    {
      name: "uses",
      kind: "uint",
      help: "Number of nodes that may join with it (default: any, or 1 for cloud-init)",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const expires = flags.ns("expires");
    if (expires !== null && expires <= 0) throw failure("invalid", "--expires must be positive");
    if (flags.number("uses") === 0) throw failure("invalid", "--uses must be positive");
    const source = cloudInitSource(flags, args[0] ?? "");
    const made = await cli.engine().json<JoinTokenJson>("POST", `${path}/create`, {
      body: {
        Role: args[0] ?? "",
        ExpiresIn: expires ?? (source === null ? 0 : userDataExpiryNs),
        Uses: flags.number("uses") ?? (source === null ? 0 : 1),
        Labels: labelMap(flags.list("label")),
        Availability: flags.text("availability") ?? "",
      },
    });
    if (flags.on("quiet")) {
      printLine(cli, made.Token ?? "");
      return 0;
    }
    const { Swarm } = await cli.engine().json<InfoJson>("GET", "/info");
    if (source !== null) {
      const managers = (Swarm?.RemoteManagers ?? []).flatMap(({ Addr }) => Addr ?? []);
      cli.out.write(cloudConfig(made.Token ?? "", managers, source));
      return 0;
    }
    const manager = Swarm?.RemoteManagers?.find(({ NodeID }) => NodeID === Swarm.NodeID);
    printLine(cli, `To add a ${made.Role} to this swarm, run the following command:\n`);
    printLine(cli, `    docker swarm join --token ${made.Token} ${manager?.Addr ?? ""}\n`);
    return 0;
  },
};

/** Returns the package for `--format cloud-init`, or null without that flag. */
function cloudInitSource(flags: Flags, role: string): PackageSource | null {
  const format = flags.text("format");
  if (format === null) {
    const stray = ["allow-manager", "package-url", "package-sha256"].find((name) =>
      flags.has(name),
    );
    if (stray !== undefined) throw failure("invalid", `--${stray} needs --format cloud-init`);
    return null;
  }
  if (format !== "cloud-init") {
    throw failure("invalid", `invalid --format "${format}": the only format is cloud-init`);
  }
  if (flags.on("quiet")) throw failure("invalid", "--quiet and --format cannot be combined");
  if (role === "manager" && !flags.on("allow-manager")) {
    throw failure(
      "invalid",
      "user data stays readable on the machine, also by containers; join as a worker and promote it, or add --allow-manager",
    );
  }
  return parsePackageSource(flags.text("package-url"), flags.text("package-sha256"));
}

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List the join tokens that were made",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const tokens = await cli.engine().json<JoinTokenJson[]>("GET", path);
    const how = { format: flags.text("format"), quiet: flags.on("quiet") };
    cli.out.write(renderList(layout(cli.now()), tokens, how));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "TOKEN [TOKEN...]",
  summary: "Remove join tokens: nobody can join with them any more",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (reference) => {
      await cli.engine().json("DELETE", `${path}/${encodeURIComponent(reference)}`);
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
      CreatedAt: { header: "CREATED", value: ({ CreatedAt }) => ago(CreatedAt, nowMs) },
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
  const left = Date.parse(ExpiresAt) - nowMs;
  return left <= 0 ? ago(ExpiresAt, nowMs) : `in ${humanDuration(left).toLowerCase()}`;
}
