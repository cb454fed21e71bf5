/** The first tab of a stack's page: its state, its services, its charts and its other parts. */
import { type ComponentChild, h } from "preact";
import type { BuildJson } from "../../features/builds/model/build-log.ts";
import type { StackJson } from "../../features/expiry/model/stack-json.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { byName, formatTime } from "./format.ts";
import { HistoryCharts } from "./history-charts.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { stackQuota } from "./quotas-view.ts";
import { stackRoutes } from "./routes-view.ts";
import { canariesSection } from "./stack-canaries.ts";
import { buildsSection } from "./stack-output.ts";
import { listLinks, listServices, type StackPageProps, withRevisions } from "./stack-page.ts";
import { hasObjects, proposeStackRemoval } from "./stack-removal.ts";
import { rangeDetails, rangeHint } from "./stack-requests.ts";
import { servicesSection } from "./stack-services.ts";
import { statePanel } from "./stack-state.ts";
import { volumeLink } from "./volume-proposals.ts";

const expiryIntervalMs = 10_000;

export function overviewSection(props: StackPageProps): ComponentChild {
  const { name, query, overview } = props;
  const services = listServices(props);
  const latest = overview.stacks[name]?.latest;
  const volumes = Object.values(overview.volumes).filter(({ stack }) => stack === name);
  return [
    withRevisions(props, (revisions) => [
      services.length + revisions.length > 0 && statePanel(props, revisions),
      buildsSection(name, (builds) => selectUnfinished(builds, revisions.at(-1)), false),
    ]),
    expiryLine(name),
    services.length === 0
      ? emptyState(
          "This stack has no services, or you may not see it. `shoal stack ls` lists your stacks, and `shoal stack deploy` creates one.",
        )
      : [
          canariesSection(props, services),
          servicesSection(services, overview, listLinks(props, [])),
          h(HistoryCharts, {
            by: "stack",
            name,
            query,
            title: "Metrics",
            hint: rangeHint,
            dependencies: [latest?.Revision, latest?.Outcome],
          }),
          rangeDetails({ stack: name, service: "" }, query, overview),
          stackRoutes(overview, name),
        ],
    volumes.length > 0 && [
      h("h2", null, "Managed volumes"),
      volumes
        .sort(byName)
        .map((volume) => h("a", { class: "chip", href: volumeLink(volume.name) }, volume.name)),
    ],
    stackQuota(name),
    hasRole("deployer") && removalControl(props, services.length > 0),
  ];
}

/** A deployment gets its revision only after its builds, so no revision shows those that run or have failed. */
function selectUnfinished(
  builds: readonly BuildJson[],
  latest: RevisionJson | undefined,
): readonly BuildJson[] {
  const since = latest === undefined ? 0 : Date.parse(latest.CreatedAt);
  return builds.filter((build) => {
    const isNewest = build === builds.find(({ Name }) => Name === build.Name);
    return (
      build.State === "running" ||
      (isNewest && build.State !== "succeeded" && Date.parse(build.StartedAt) > since)
    );
  });
}

function removalControl(
  { name, overview, propose }: StackPageProps,
  hasServices: boolean,
): ComponentChild {
  const onClick = () => propose(proposeStackRemoval(name, overview));
  const control = h(
    "p",
    { class: "controls last" },
    h("button", { class: "bad", onClick }, "Remove stack"),
  );
  if (hasServices) return control;
  // A removal that failed can have left networks, secrets or configs.
  return loader("remains", {
    load: () => hasObjects(name),
    dependencies: [overview.networks, overview.secrets, overview.configs],
    isQuiet: true,
    render: (exists) => exists && control,
  });
}

function expiryLine(name: string): ComponentChild {
  return loader(`expiry/${name}`, {
    load: () => apiRequest<StackJson[]>("GET", "/shoal/v1/stacks"),
    intervalMs: expiryIntervalMs,
    isQuiet: true,
    render(stacks) {
      const expiresAt = stacks.find(({ Name }) => Name === name)?.ExpiresAt;
      if (expiresAt == null) return null;
      const date = formatTime(Date.parse(expiresAt));
      return h(
        "p",
        { class: "why expiry" },
        `This stack expires at ${date}, and is then removed with its volumes.`,
      );
    },
  });
}
