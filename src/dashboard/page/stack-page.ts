/** The data that all sections of a stack's page receive. */
import type { ComponentChild } from "preact";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import type { Propose } from "./dialog.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { loader } from "./loader.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import { stackApiPath } from "./stack-proposals.ts";
import type { ClusterState } from "./state.ts";

const historyIntervalMs = 3_000;

export interface StackPageProps {
  readonly name: string;
  readonly section: string;
  readonly query: URLSearchParams;
  readonly cluster: ClusterState;
  readonly overview: Overview;
  readonly propose: Propose;
}

export function listServices({ name, overview }: StackPageProps): ServiceRow[] {
  return Object.values(overview.services).filter(({ stack }) => stack === name);
}

/** Keeps the stack's history current. It is empty for a stack that the user cannot see. */
export function withRevisions(
  { name, section, overview }: StackPageProps,
  render: (revisions: readonly RevisionJson[]) => ComponentChild,
): ComponentChild {
  return loader(`revisions/${section}`, {
    load: () =>
      apiRequest<RevisionJson[]>("GET", `${stackApiPath(name)}/history`).catch((error: unknown) => {
        if (error instanceof ApiError && error.status === 404) return [];
        throw error;
      }),
    dependencies: [overview.services],
    intervalMs: historyIntervalMs,
    render,
  });
}
