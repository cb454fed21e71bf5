/** Deploys and rolls back stacks. The manager plans each change, and applies it only if the plan is still current. */

import { h } from "preact";
import type { ParsedStack, StackSource } from "../../features/stacks/backend/stack-request.ts";
import { toPlanRequest, toStackRequest } from "../../features/stacks/files/deploy/deploy-plan.ts";
import { type DeployClient, Deployment } from "../../features/stacks/files/deploy/deployment.ts";
import { describeLoss, type ReviewJson } from "../../features/stacks/model/loss.ts";
import { describeSnapshots } from "../../features/stacks/model/rollout-text.ts";
import type { DeploymentJson, PlanJson } from "../../features/stacks/model/stack-plan.ts";
import type { Proposal } from "./dialog.ts";
import { ApiError, apiRequest, jsonRequest } from "./engine.ts";
import { findNewWarnings, planView, warningList } from "./plan-view.ts";
import { dataRollbackNotice } from "./service-proposals.ts";
import { releaseEdits } from "./unsaved-edits.ts";

export interface DeploymentInput {
  readonly name: string;
  readonly message: string;
  /** Whether services that are missing from the file are removed. */
  readonly prune: boolean;
  /** Whether services that run a tag without a digest get one. */
  readonly pinsImages: boolean;
  readSource(): Promise<StackSource>;
}

export function stackApiPath(name: string): string {
  return `/shoal/v1/stacks/${encodeURIComponent(name)}`;
}

export function stackLink(name: string): string {
  return `#/stacks/${encodeURIComponent(name)}`;
}

export function deploymentLink(name: string, revision: number): string {
  return `${stackLink(name)}/deployment?revision=${revision}`;
}

export function proposeDeployment(input: DeploymentInput): Proposal {
  const { name, message, prune, readSource } = input;
  const resolveImage = input.pinsImages ? "always" : "unless-unpinned";
  return {
    title: `Deploy ${name}`,
    async prepare() {
      const parsed = await jsonRequest<ParsedStack>("POST", "/stack", await readSource());
      const warnings = [...parsed.warnings];
      if (parsed.ignored.length > 0) {
        warnings.push(`Ignoring unsupported options: ${parsed.ignored.join(", ")}`);
      }
      const client = createClient((warning) => warnings.push(warning));
      const deployment = new Deployment(client, parsed.stack, { prune, resolveImage });
      const body = toStackRequest(parsed.stack, (await deployment.prepare()).steps, prune);
      const plan = await apiRequest<PlanJson>(
        "POST",
        `${stackApiPath(name)}/plan?values=1`,
        toPlanRequest(parsed.stack, body),
      );
      return {
        preview: [planView(plan), warningList(warnings)],
        action: "Deploy",
        isDangerous: isDangerous(plan),
        async run() {
          const request = { ...body, IfUnchanged: plan.Token, Message: message, File: parsed.text };
          const path = `${stackApiPath(name)}/deploy`;
          const { Warnings } = await apiRequest<DeploymentJson>("POST", path, request);
          releaseEdits();
          location.hash = stackLink(name);
          return findNewWarnings(plan, Warnings);
        },
      };
    },
  };
}

/** Without a revision, the manager selects the last one that succeeded. */
export function proposeStackRollback(name: string, revision: number | null): Proposal {
  const path = `${stackApiPath(name)}/rollback`;
  return {
    title: `Roll back ${name}${revision === null ? "" : ` to revision ${revision}`}`,
    async prepare() {
      const plan = await apiRequest<PlanJson>("POST", `${path}/plan?to=${revision ?? ""}&values=1`);
      const target = plan.RollbackTo ?? revision;
      const notice = `The stack returns to revision ${target}. ${dataRollbackNotice}`;
      return {
        preview: [planView(plan), h("p", { class: "why" }, notice)],
        action: "Roll back",
        isDangerous: isDangerous(plan),
        async run() {
          const body = { IfUnchanged: plan.Token };
          const result = await apiRequest<DeploymentJson>("POST", `${path}?to=${target}`, body);
          return [
            ...findNewWarnings(plan, result.Warnings),
            ...describeSnapshots(result.Snapshots ?? []),
          ];
        },
      };
    },
  };
}

export function proposeStackPromotion(name: string): Proposal {
  return {
    title: `Promote the deployment of ${name}`,
    prepare: async () => ({
      preview: "In each service with canaries, their version replaces the remaining tasks.",
      action: "Promote",
      async run() {
        await apiRequest("POST", `${stackApiPath(name)}/promote`);
      },
    }),
  };
}

export function proposeStackAbort(name: string): Proposal {
  return {
    title: `Abort the deployment of ${name}`,
    async prepare() {
      const path = `${stackApiPath(name)}/abort`;
      const { Warnings, Losses } = await apiRequest<ReviewJson>("POST", `${path}/review`, {});
      const shown = [...Warnings, ...Losses.map(describeLoss)];
      const notice = `All services return to their settings before the deployment, and those that it added are removed. ${dataRollbackNotice}`;
      return {
        preview: [h("p", null, notice), warningList(shown)],
        action: "Abort",
        isDangerous: true,
        async run() {
          const body = { AcceptedLosses: Losses.map(({ ID }) => ID) };
          const result = await apiRequest<DeploymentJson>("POST", path, body);
          return [
            ...result.Warnings.filter((warning) => !shown.includes(warning)),
            ...describeSnapshots(result.Snapshots ?? []),
          ];
        },
      };
    },
  };
}

function isDangerous({ Fits, Services, Losses }: PlanJson): boolean {
  return !Fits || Losses !== undefined || Services.some(({ Action }) => Action === "remove");
}

function createClient(warn: (message: string) => void): DeployClient {
  return {
    request: (method, path, { query, body } = {}) =>
      apiRequest(method, `${path}?${new URLSearchParams(query)}`, body),
    getStatus: (error) => (error instanceof ApiError ? error.status : null),
    createError: (message, cause) => new Error(message, { cause }),
    progress: () => {},
    warn,
  };
}
