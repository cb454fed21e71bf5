/** The data that all sections of a stack's page receive. */
import type { ComponentChild } from "preact";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import type { Propose } from "./dialog.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { loader } from "./loader.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import type { Links } from "./rich-text.ts";
import { deploymentLink, stackApiPath } from "./stack-proposals.ts";
import type { ClusterState } from "./state.ts";
import { volumeLink } from "./volume-proposals.ts";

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

/** Returns the pages of the objects that a message about the stack can name. */
export function listLinks(props: StackPageProps, revisions: readonly RevisionJson[]): Links {
  const { name: stack, overview } = props;
  const links = new Map<string, string>();
  for (const { id, name } of listServices(props)) links.set(name, `#/services/${id}`);
  for (const route of Object.values(overview.routes)) {
    if (route.stack === stack) links.set(route.name, `#/services/${route.serviceId}`);
  }
  for (const volume of Object.values(overview.volumes)) {
    if (volume.stack === stack && !links.has(volume.name))
      links.set(volume.name, volumeLink(volume.name));
  }
  for (const { Revision } of revisions) {
    for (const text of ["Revision N", "revision N", `revision N of stack ${stack}`])
      links.set(text.replace("N", String(Revision)), deploymentLink(stack, Revision));
  }
  return links;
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
