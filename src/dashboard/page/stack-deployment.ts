/** The view of one deployment: its commit, result, phases, changes and output, and the ways to undo it. */
import { type ComponentChild, h } from "preact";
import { isImageOf } from "../../features/builds/model/build-log.ts";
import { formatUser } from "../../features/login/model/identity.ts";
import type { RevisionDetailsJson, RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { formatAge, formatDuration, plural, withoutDigest } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { outcomeBadge } from "./outcomes.ts";
import { serviceChanges } from "./plan-view.ts";
import { richText } from "./rich-text.ts";
import { canariesSection } from "./stack-canaries.ts";
import { buildsSection, stepsSection } from "./stack-output.ts";
import { listLinks, listServices, type StackPageProps, withRevisions } from "./stack-page.ts";
import { phaseList } from "./stack-phases.ts";
import { proposeStackRollback, stackApiPath, stackLink } from "./stack-proposals.ts";
import { logsSection } from "./stack-requests.ts";
import {
  classifyOutcome,
  findRevision,
  findRollbackTarget,
  getDuration,
  getOwnMessage,
  getStart,
} from "./stack-revisions.ts";
import { stateLine } from "./stack-state.ts";
import { factGrid } from "./table.ts";
import { formatMinute, toUrlRange } from "./time-range.ts";

const detailsIntervalMs = 3_000;
/** The view shows the log lines of this time after the start, and links to the charts around it. */
const periodSeconds = 15 * 60;

export function deploymentSection(props: StackPageProps): ComponentChild {
  const { name, query } = props;
  const number = Number(query.get("revision"));
  const at = /^\d{1,10}(\.\d+)?$/.test(query.get("at") ?? "") ? Number(query.get("at")) : null;
  return withRevisions(props, (revisions) => {
    const revision = findRevision(revisions, number, at);
    const start = revision === undefined ? at : getStart(revision);
    const next = revision && revisions.find(({ Revision }) => Revision > number);
    return [
      revisions.length > 0 && stateLine(props, revisions),
      h("section", { key: String(number), "aria-label": "Deployment" }, [
        revision === undefined
          ? emptyState(
              `This revision is not stored, so it cannot be shown or restored. \`shoal stack history ${name}\` lists those that are.`,
            )
          : renderRevision(props, revision, revisions),
        start !== null && renderLogs(props, start, next, revision?.Outcome === "updating"),
      ]),
    ];
  });
}

function renderRevision(
  props: StackPageProps,
  revision: RevisionJson,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const { name } = props;
  const { Revision, Outcome, Services } = revision;
  return [
    summaryCard(props, revision, revisions),
    revision === revisions.at(-1) && canariesSection(props, listServices(props)),
    rollbackControl(props, Revision, revisions),
    hasRole("operator") &&
      !revision.IsSummary &&
      !revision.HasNoImages &&
      loader("details", {
        load: () =>
          apiRequest<RevisionDetailsJson>("GET", `${stackApiPath(name)}/history/${Revision}`),
        dependencies: [Outcome],
        // A release step can outlast the deployment that has started it.
        intervalMs: detailsIntervalMs * (Outcome === "updating" ? 1 : 10),
        render: (details) => [changesSection(details), stepsSection(name, details.Steps)],
      }),
    buildsSection(name, (builds) =>
      builds.filter((build) => Services.some(({ Image }) => isImageOf(build, Image))),
    ),
  ];
}

function summaryCard(
  props: StackPageProps,
  revision: RevisionJson,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const { name } = props;
  const { Revision, Outcome, Details, Advice, Commit, RollbackTo, Services } = revision;
  const [start, seconds] = [getStart(revision), getDuration(revision)];
  const around = toUrlRange({ since: start - periodSeconds, until: start + periodSeconds });
  const task = hasRole("operator") && (revision.Deployment?.Failure ?? revision.Rollout)?.Task;
  const links = listLinks(props, revisions);
  const images = new Set(Services.map(({ Image }) => withoutDigest(Image)));
  return h("div", { class: "card deployment", "data-outcome": classifyOutcome(Outcome) }, [
    h("div", { class: "headline" }, [h("h2", null, `Revision ${Revision}`), outcomeBadge(Outcome)]),
    Commit && h("p", null, [h("code", { class: "version" }, Commit.ID), ` ${Commit.Subject}`]),
    getOwnMessage(revision) !== "" && h("p", null, revision.Message),
    phaseList(revision),
    Details !== "" &&
      h("p", { class: "result" }, [
        h("b", null, "Result: "),
        richText(Details, links),
        task && [
          ". ",
          h("a", { href: `${stackLink(name)}/logs?task=${task.ID}` }, "Logs of the failed task"),
        ],
      ]),
    Advice && h("p", null, richText(Advice, links)),
    factGrid({
      Author: formatUser(revision.User, revision.Identity) || null,
      Started: [
        `${formatMinute(start)}, ${formatAge(revision.CreatedAt)} ago. `,
        h("a", { href: linkWithQuery(stackLink(name), around) }, "Charts of that time"),
      ],
      Duration: seconds !== null && formatDuration(seconds),
      Restores: RollbackTo !== null && richText(`Revision ${RollbackTo}`, links),
      Images: images.size > 0 && h("code", null, [...images].join(", ")),
    }),
  ]);
}

function rollbackControl(
  { name, propose }: StackPageProps,
  number: number,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const target = findRollbackTarget(revisions, number);
  if (target === null || !hasRole("deployer")) return null;
  const later = revisions.filter(({ Revision }) => Revision > number).length;
  const remark = later === 0 ? "" : `, and also undoes ${plural(later, "later deployment")}`;
  const onClick = () => propose(proposeStackRollback(name, target));
  return h("p", { class: "controls" }, [
    h("button", { onClick }, "Roll back to before this deployment"),
    h("span", { class: "why" }, `This restores revision ${target}${remark}.`),
  ]);
}

function changesSection({ Changes, ComparedWith }: RevisionDetailsJson): ComponentChild {
  return h("section", { class: "plan", "aria-label": "Changes" }, [
    h("h2", null, ComparedWith === null ? "Changes" : `Changes since revision ${ComparedWith}`),
    Changes === null &&
      h(
        "p",
        { class: "empty" },
        "The settings of this revision or of the one before it are not stored.",
      ),
    Changes?.length === 0 &&
      h("p", { class: "empty" }, "The settings of the services are the same."),
    Changes?.length ? h("div", { class: "card changes" }, Changes.map(serviceChanges)) : null,
  ]);
}

function renderLogs(
  { name, overview }: StackPageProps,
  start: number,
  next: RevisionJson | undefined,
  isActive: boolean,
): ComponentChild {
  if (!hasRole("operator")) return null;
  const end = Math.min(start + periodSeconds, next ? getStart(next) : Number.POSITIVE_INFINITY);
  const since = new Date(start * 1000).toISOString();
  const until = new Date(end * 1000).toISOString();
  const isLive = next === undefined && (isActive || end > Date.now() / 1000);
  return logsSection(name, isLive ? { since, follow: "1" } : { since, until }, overview);
}
