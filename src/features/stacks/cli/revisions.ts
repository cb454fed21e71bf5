/** The commands for revisions: `stack history`, `rollback`, `promote`, `abort` and `export`, and `service history`. */

import { type Cli, printLine, printLines, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { listFormatFlag } from "../../../cli/common-flags.ts";
import type { Flags } from "../../../cli/flag.ts";
import { LossConfirmation, lossFlags } from "../../../cli/losses.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { formatPlan, planExitCode } from "../../../cli/output/plan.ts";
import { timeAgo } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { formatUser } from "../../login/model/identity.ts";
import { describeSnapshots } from "../model/rollout-text.ts";
import type {
  DeploymentJson,
  PlanJson,
  PromotionJson,
  RevisionJson,
  StackFileJson,
} from "../model/stack-plan.ts";
import { stackPath } from "./deploy.ts";
import {
  formatFlag,
  isWaiting,
  messageFlag,
  parseFormat,
  parseWaitFlags,
  showValuesFlag,
  waitFlags,
} from "./flags.ts";
import { withRoleCheck, withStackCheck } from "./refusals.ts";
import { runReported } from "./report/run.ts";
import { sendReviewed } from "./review.ts";
import { describeChangedVariables, fetchVariables } from "./rollback-report.ts";

const dataNotice = "Only settings are rolled back. The data in volumes and databases is not.";

export const stackHistory: CommandSpec = {
  name: "history",
  usage: "[OPTIONS] STACK",
  summary: "List the revisions of a stack",
  arguments: [1, 1],
  flags: [listFormatFlag],
  run: ({ cli, args, flags }) =>
    printHistory(cli, stackPath(args[0] ?? "", "history"), flags, "Services"),
};

export const serviceHistory: CommandSpec = {
  name: "history",
  usage: "[OPTIONS] SERVICE",
  summary: "List the revisions of a service",
  arguments: [1, 1],
  flags: [listFormatFlag],
  run: ({ cli, args, flags }) =>
    printHistory(cli, servicePath(args[0] ?? "", "history"), flags, "Image"),
};

export const stackRollback: CommandSpec = {
  name: "rollback",
  usage: "[OPTIONS] STACK",
  summary: "Restore the services of an earlier revision of a stack",
  arguments: [1, 1],
  flags: [
    { name: "dry-run", kind: "bool", help: "Show the plan of the rollback, and change nothing" },
    formatFlag,
    ...lossFlags,
    messageFlag,
    showValuesFlag,
    { name: "to", kind: "string", help: "Revision to restore (default: the last that succeeded)" },
    ...waitFlags,
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const isJson = parseFormat(flags) === "json";
    if (!flags.isEnabled("dry-run")) return await restore(cli, name, "rollback", flags, isJson);
    const conflict = [...lossFlags, messageFlag, ...waitFlags].find((flag) => flags.has(flag.name));
    if (conflict !== undefined) {
      throw failure("invalid", `--dry-run cannot be combined with --${conflict.name}`);
    }
    const query = {
      to: parseRevisionFlag(flags),
      values: flags.isEnabled("show-values") ? "1" : null,
    };
    const request = cli
      .engine()
      .unversionedJson<PlanJson>("POST", stackPath(name, "rollback/plan"), { query });
    const plan = await withRoleCheck(cli, "stack rollback", withStackCheck(cli, name, request));
    if (isJson) printLines(cli, JSON.stringify(plan));
    else printRollbackPlan(cli, plan);
    return planExitCode(plan);
  },
};

export const stackAbort: CommandSpec = {
  name: "abort",
  usage: "[OPTIONS] STACK",
  summary: "Undo an unfinished deployment in all services of a stack",
  arguments: [1, 1],
  flags: [...lossFlags, messageFlag, ...waitFlags],
  run: ({ cli, args: [name = ""], flags }) => restore(cli, name, "abort", flags, false),
};

export const stackPromote: CommandSpec = {
  name: "promote",
  usage: "[OPTIONS] STACK",
  summary: "Accept the canaries of all services of a stack",
  arguments: [1, 1],
  flags: waitFlags,
  run: ({ cli, args: [stack = ""], flags }) => {
    const options = { stack, flags, isJson: false, waits: isWaiting(flags) };
    return runReported(cli, { ...options, operation: "promote" }, async (cli, report) => {
      const wait = parseWaitFlags(flags, report);
      const path = stackPath(stack, "promote");
      report({ kind: "phase", name: "write" });
      const { Services, Revision = null } = await cli
        .engine()
        .unversionedJson<PromotionJson>("POST", path);
      report({ kind: "written", result: { Revision, RollbackTo: null, Steps: [] } });
      for (const service of Services) printLine(cli, `Promoting service ${service}`);
      await wait?.(cli, stack, { kind: "promote", promoted: Services, follows: Revision });
    });
  },
};

function restore(
  cli: Cli,
  stack: string,
  operation: "rollback" | "abort",
  flags: Flags,
  isJson: boolean,
): Promise<number> {
  const options = { operation, stack, flags, isJson, waits: isWaiting(flags) };
  return runReported(cli, options, async (cli, report) => {
    const query = { to: parseRevisionFlag(flags) };
    const wait = parseWaitFlags(flags, report);
    if (flags.has("show-values")) throw failure("invalid", "--show-values requires --dry-run");
    const confirmation = new LossConfirmation(cli, flags);
    const [path, body] = [stackPath(stack, operation), { Message: flags.text("message") }];
    const before = await fetchVariables(cli, stack);
    const request = sendReviewed(cli, confirmation, { path, query, body }, report);
    const result = await withRoleCheck(
      cli,
      `stack ${operation}`,
      withStackCheck(cli, stack, request),
    );
    const { Revision: revision, Steps, IsRecorded } = result;
    confirmation.warn(result.Warnings);
    report({
      kind: "written",
      result: { ...result, Steps: Steps.filter(({ Action }) => Action !== "none") },
    });
    printRollback(cli, stack, result);
    for (const line of describeChangedVariables(before, await fetchVariables(cli, stack))) {
      printLine(cli, escapeLine(line));
    }
    const names = Steps.flatMap(({ Kind, Name }) => (Kind === "service" ? Name : []));
    await wait?.(cli, stack, {
      kind: "rollback",
      revision,
      names,
      follows: IsRecorded ? revision : null,
    });
  });
}

function printRollbackPlan(cli: Cli, plan: PlanJson): void {
  if (plan.RollbackTo !== undefined) {
    printLine(cli, `The rollback would restore revision ${plan.RollbackTo}.`);
  }
  cli.out.write(formatPlan(plan));
}

function printRollback(cli: Cli, name: string, result: DeploymentJson): void {
  const { Revision, RollbackTo } = result;
  const target = RollbackTo === null ? "the earlier services" : `revision ${RollbackTo}`;
  printLine(cli, `Revision ${Revision} of stack ${name} restores ${target}`);
  printLine(cli, dataNotice);
  const { KeptEffects = [], Snapshots = [] } = result;
  if (KeptEffects.length > 0) {
    printLine(
      cli,
      `The jobs and release steps of ${KeptEffects.join(", ")} are neither undone nor run again.`,
    );
  }
  for (const line of describeSnapshots(Snapshots)) printLine(cli, line);
}

export const stackExport: CommandSpec = {
  name: "export",
  usage: "STACK",
  summary: "Print a stack file that describes the running services of a stack",
  arguments: [1, 1],
  run: async ({ cli, args }) => {
    const { File, Warnings } = await cli
      .engine()
      .unversionedJson<StackFileJson>("GET", stackPath(args[0] ?? "", "file"), {
        query: { export: "1" },
      });
    for (const warning of Warnings) warn(cli, `Warning: ${escapeLine(warning)}`);
    cli.out.write(File);
    return 0;
  },
};

/** Returns the value of `--to`, or null if the flag is absent. */
export function parseRevisionFlag(flags: Flags): string | null {
  const text = flags.text("to");
  if (text === null || /^[1-9]\d*$/.test(text)) return text;
  throw failure(
    "invalid",
    `invalid revision ${JSON.stringify(text)} for --to: expected a positive number`,
  );
}

export async function restoreServiceRevision(cli: Cli, id: string, to: string): Promise<void> {
  const { Warnings } = await cli
    .engine()
    .unversionedJson<{ Warnings: string[] }>("POST", servicePath(id, "rollback"), {
      query: { to },
    });
  for (const warning of [...Warnings, dataNotice]) warn(cli, escapeLine(warning));
}

function servicePath(reference: string, operation: string): string {
  return `/shoal/v1/services/${encodeURIComponent(reference)}/${operation}`;
}

async function printHistory(cli: Cli, path: string, flags: Flags, detail: "Services" | "Image") {
  const revisions = await cli.engine().unversionedJson<RevisionJson[]>("GET", path);
  const formatImage = flags.has("format") ? String : shortenDigest;
  const detailColumns = {
    Services: {
      header: "SERVICES",
      value: ({ Services }: RevisionJson) => String(Services.length),
    },
    Image: {
      header: "IMAGE",
      value: ({ Services }: RevisionJson) => formatImage(Services[0]?.Image ?? ""),
    },
  };
  const details = revisions.some(({ Details }) => Details) ? ["Details"] : [];
  const layout: ListLayout<RevisionJson> = {
    columns: {
      Revision: { header: "REVISION", value: ({ Revision }) => String(Revision) },
      CreatedAt: { header: "CREATED AT", value: ({ CreatedAt }) => CreatedAt },
      Created: { header: "CREATED", value: ({ CreatedAt }) => timeAgo(CreatedAt, cli.now()) },
      User: { header: "USER", value: ({ User, Identity }) => formatUser(User, Identity) },
      Outcome: { header: "OUTCOME", value: ({ Outcome }) => Outcome },
      Details: { header: "DETAILS", value: ({ Details = "" }) => Details },
      [detail]: detailColumns[detail],
      Message: { header: "MESSAGE", value: describeRevision },
    },
    table: ["Revision", "Created", "User", "Outcome", detail, "Message", ...details],
    quiet: "Revision",
  };
  cli.out.write(renderList(layout, revisions, { format: flags.text("format"), quiet: false }));
  const advice = revisions.at(-1)?.Advice;
  if (advice !== undefined && !flags.has("format")) warn(cli, escapeLine(advice));
  return 0;
}

function describeRevision({ Message, RollbackTo }: RevisionJson): string {
  const rollback = RollbackTo === null ? "" : `rollback to revision ${RollbackTo}`;
  return [rollback, Message].filter(Boolean).join(": ");
}

function shortenDigest(image: string): string {
  return image.replace(/(@sha256:[0-9a-f]{12})[0-9a-f]+$/, "$1");
}
