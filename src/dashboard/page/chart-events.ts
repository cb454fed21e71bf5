/** Shows deployments, alerts, scaling and restarts as marks on the time axis, and as a list. */
import { type ComponentChild, h } from "preact";
import type { EventJson } from "../../features/history/model/json.ts";
import type { Color } from "./chart-data.ts";
import { rangeLink } from "./chart-range.ts";
import { plural } from "./format.ts";
import { outcomeSymbol } from "./outcomes.ts";
import { deploymentLink } from "./stack-proposals.ts";
import { classifyOutcome } from "./stack-revisions.ts";
import { formatMinute, type TimeRange, toUrlRange } from "./time-range.ts";

/** The most important kind comes first. */
const eventStyles: Readonly<
  Record<EventJson["Kind"], { readonly color: Color; readonly symbol: string }>
> = {
  deployment: { color: "main", symbol: "D" },
  alert: { color: "warn", symbol: "!" },
  restart: { color: "soft", symbol: "R" },
  node: { color: "soft", symbol: "N" },
  scaling: { color: "soft", symbol: "S" },
};
/** @limit Dashboard: Events of each kind that are listed with a chart. The newest are shown. */
const listedEventsMax = 10;
/** The link of an event shows this much time before and after it. */
const contextSeconds = 300;
/** Closer events can still share a mark in that range. */
const separableSecondsMin = 120;

export interface Mark {
  /** The most important of the events, at whose time the mark is. */
  readonly main: EventJson;
  readonly events: EventJson[];
}

export function hasFailed({ Outcome = "" }: EventJson): boolean {
  return classifyOutcome(Outcome) === "failed";
}

export function getEventColor(event: EventJson): Color {
  if (event.Outcome === "deployed") return "good";
  return hasFailed(event) ? "bad" : eventStyles[event.Kind].color;
}

/** Joins the events whose marks would overlap. A failed deployment is never hidden behind another event. */
export function groupEvents(events: readonly EventJson[], secondsApart: number): readonly Mark[] {
  const marks: Mark[] = [];
  const rank = (event: EventJson) =>
    2 * Number(hasFailed(event)) + Number(event.Outcome !== undefined);
  const ordered = splitByKind(events)
    .flat()
    .sort((a, b) => rank(b) - rank(a));
  for (const event of ordered) {
    const near = marks.find(({ main }) => Math.abs(main.Time - event.Time) < secondsApart);
    if (near === undefined) marks.push({ main: event, events: [event] });
    else near.events.push(event);
  }
  return marks.sort((a, b) => a.main.Time - b.main.Time);
}

/** Each list begins with its newest event. */
function splitByKind(events: readonly EventJson[]): EventJson[][] {
  return Object.keys(eventStyles).map((kind) =>
    events.filter(({ Kind }) => Kind === kind).reverse(),
  );
}

export function eventMarks(marks: readonly Mark[], { since, until }: TimeRange): ComponentChild {
  const links = marks.map((mark) => {
    const { main, events } = mark;
    const others = events.length > 1 ? `, and ${plural(events.length - 1, "other event")}` : "";
    const outcome = main.Outcome === undefined ? "" : ` (${main.Outcome})`;
    const title = `${formatMinute(main.Time)}: ${main.Text}${outcome}${others}`;
    const style = `left: ${(100 * (main.Time - since)) / (until - since)}%`;
    return h("a", { href: markLink(mark), title, "aria-label": title, style }, eventSymbol(main));
  });
  return links.length > 0 && h("div", { class: "marks" }, links);
}

export function eventList(events: readonly EventJson[]): ComponentChild {
  if (events.length === 0) return null;
  const items = splitByKind(events)
    .flatMap((ofKind) => ofKind.slice(0, listedEventsMax))
    .sort((a, b) => b.Time - a.Time)
    .map((main) =>
      h("li", { "data-kind": main.Kind }, [
        eventSymbol(main),
        h("a", { href: markLink({ main, events: [main] }) }, main.Text),
        h("span", { class: "why" }, [
          h("time", null, formatMinute(main.Time)),
          main.Outcome && [
            ", ",
            h("span", { class: hasFailed(main) ? "short" : "" }, main.Outcome),
          ],
        ]),
      ]),
    );
  const omitted = events.length - items.length;
  return h("section", { class: "card chart-events", "aria-label": "Events" }, [
    h("div", { tabIndex: 0 }, [
      h("h3", null, "Events"),
      h("ul", null, items),
      omitted > 0 &&
        h("p", { class: "why" }, `Select a shorter range to see ${plural(omitted, "more event")}.`),
    ]),
  ]);
}

function eventSymbol({ Kind, Outcome }: EventJson): ComponentChild {
  if (Outcome !== undefined) return outcomeSymbol(classifyOutcome(Outcome), Kind);
  const { color, symbol } = eventStyles[Kind];
  const style = `--color: var(--${color})`;
  return h("span", { class: "mark", role: "img", "aria-label": Kind, style }, symbol);
}

function markLink({ main, events }: Mark): string {
  const { Kind, Stack, Service, Revision, Time } = main;
  // A mark with several deployments zooms in, because the newest may not be the one in question.
  const isOnly = events.every(
    (event) => event.Kind !== Kind || Math.abs(event.Time - Time) < separableSecondsMin,
  );
  if (Kind === "deployment" && isOnly && Service === "" && Revision !== undefined) {
    return `${deploymentLink(Stack, Revision)}&at=${Time}`;
  }
  if (events.length === 1 && Revision !== undefined && main.ServiceID)
    return `#/services/${main.ServiceID}/history`;
  const times = events.map((event) => event.Time);
  const [since, until] = [Math.min(...times) - contextSeconds, Math.max(...times) + contextSeconds];
  return rangeLink(toUrlRange({ since, until }));
}
