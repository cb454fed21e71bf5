/** The flags that several `shoal stack` commands share. */

import type { Cli } from "../../../cli/cli.ts";
import { quietFlag } from "../../../cli/common-flags.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { nsPerMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { parseExpiry } from "../../expiry/model/lifetime.ts";
import { resolveModes } from "../files/deploy/deploy-plan.ts";
import type { StackOptions } from "./deploy.ts";
import type { Report, WaitEnd } from "./report/events.ts";
import { requireWorkingRoutes } from "./rollback-report.ts";
import { StackFollower } from "./stack-follower.ts";
import { type WaitGoal, waitForServices } from "./wait.ts";
import { waitForDeployment } from "./wait-deployment.ts";
import { WaitReport } from "./wait-report.ts";

/** The default timeout of `--wait`. */
const defaultWaitMs = 600_000;

/** The flags that determine what is deployed. A plan and its deployment need the same values. */
export const stackFileFlags: readonly FlagSpec[] = [
  {
    name: "compose-file",
    short: "c",
    kind: "list",
    shown: "strings",
    help: 'Path to a stack file, or "-" for stdin, with the rules of "docker stack deploy"',
  },
  {
    name: "file",
    short: "f",
    kind: "list",
    shown: "strings",
    help: 'Path to a Compose file, or "-" for stdin, with the rules of "docker compose up"',
    default: "compose.yaml",
  },
  {
    name: "no-build",
    kind: "bool",
    help: "Do not build images; a plan lists the builds that are needed",
  },
  {
    name: "env-file",
    kind: "list",
    help: "Read variables for the Compose files from a file, instead of .env",
  },
  {
    name: "expires",
    kind: "string",
    shown: "duration",
    help: 'Remove a new stack and its volumes this long after its last deployment, such as 7d, or "never"',
  },
  { name: "profile", kind: "list", help: "Enable the services of a Compose profile" },
  { name: "prune", kind: "bool", help: "Prune services that are no longer referenced" },
  {
    name: "resolve-image",
    kind: "string",
    help: 'Query the registry to resolve image digest and supported platforms ("always", "changed", "never"); without it, pull_policy decides, or "always" with --compose-file',
  },
  {
    name: "with-registry-auth",
    kind: "bool",
    help: "Send registry authentication details to Swarm agents",
  },
];

export const messageFlag: FlagSpec = {
  name: "message",
  short: "m",
  kind: "string",
  help: "Description of the change for the history",
};

export const showValuesFlag: FlagSpec = {
  name: "show-values",
  kind: "bool",
  help: "Show the values that may be secret, such as variables, commands and labels",
};

export const planFormatFlag: FlagSpec = {
  name: "format",
  kind: "string",
  help: "Format the plan as 'json'",
};

export const formatFlag: FlagSpec = {
  name: "format",
  kind: "string",
  help: "Print the result as one 'json' document, and the progress to stderr",
};

export const waitFlags: readonly FlagSpec[] = [
  {
    name: "detach",
    short: "d",
    kind: "bool",
    help: "Exit immediately instead of waiting for the stack services to converge",
    default: "true",
  },
  quietFlag("Suppress progress output"),
  {
    name: "timeout",
    kind: "duration",
    help: "Maximum time to wait before exiting with code 1 (implies --wait)",
    default: "10m0s",
  },
  { name: "wait", short: "w", kind: "bool", help: "Wait until all services are running" },
];

/** Without `--compose-file`, the files have the meaning that Docker Compose gives them. */
export function isProjectMode(flags: Flags): boolean {
  if (!flags.has("compose-file")) return true;
  if (flags.has("file")) {
    throw failure(
      "invalid",
      "--compose-file and --file read files by different rules; use only one of them",
    );
  }
  if (flags.isEnabled("no-build")) {
    throw failure(
      "invalid",
      "--no-build has no effect with --compose-file, which never builds; use --file for the rules of Docker Compose",
    );
  }
  return false;
}

export function parseStackOptions(flags: Flags): StackOptions {
  const mode = flags.text("resolve-image") ?? "always";
  const resolveImage = resolveModes.find((candidate) => candidate === mode);
  if (resolveImage === undefined) {
    throw failure("invalid", `Invalid option ${mode} for flag --resolve-image`);
  }
  const expires = flags.text("expires");
  if (expires !== null) parseExpiry(expires);
  return {
    ...(expires !== null && { expires }),
    prune: flags.isEnabled("prune"),
    resolveImage,
    withRegistryAuth: flags.isEnabled("with-registry-auth"),
  };
}

export function parseFormat(flags: Flags): "json" | "text" {
  const format = flags.text("format") ?? "text";
  if (format === "json" || format === "text") return format;
  throw failure("invalid", `invalid format ${JSON.stringify(format)}: expected json or text`);
}

export function isWaiting(flags: Flags, waitsByDefault = false): boolean {
  if (flags.isEnabled("wait") || flags.has("timeout")) return true;
  return flags.has("detach") ? !flags.isEnabled("detach") : waitsByDefault && !flags.has("wait");
}

/** Returns a function that waits for the stack, or null unless the flags request it. */
export function parseWaitFlags(
  flags: Flags,
  report: Report,
  waitsByDefault = false,
): ((cli: Cli, stack: string, goal: WaitGoal) => Promise<void>) | null {
  if (!isWaiting(flags, waitsByDefault)) return null;
  if (flags.isEnabled("detach")) {
    throw failure("invalid", "--detach cannot be combined with --wait or --timeout");
  }
  const timeoutNs = flags.durationNs("timeout");
  const timeoutMs = timeoutNs === null ? defaultWaitMs : timeoutNs / nsPerMs;
  return async (cli, stack, goal) => {
    const follower = new StackFollower(cli, stack);
    const progress = new WaitReport(cli, follower, report, flags.isEnabled("quiet"));
    const wait = {
      cli,
      stack,
      timeoutMs,
      deadline: cli.now() + timeoutMs,
      follower,
      report: progress,
    };
    let end: WaitEnd;
    try {
      const { follows } = goal;
      end = await (follows ? waitForDeployment(wait, follows, goal) : waitForServices(wait, goal));
      if (goal.kind === "rollback") await requireWorkingRoutes(cli, stack, goal.revision);
    } finally {
      follower.close();
      await progress.close();
    }
    report({ kind: "end", end });
  };
}
