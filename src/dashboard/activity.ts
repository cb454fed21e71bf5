/** Collects task events from the nodes, and limits them to what the caller may see. */
import type { Backend } from "../backend/backend.ts";
import type { TaskEventJson } from "../backend/system.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import { eachInSteps } from "../lib/steps.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { EngineEvent } from "../model/event.ts";
import type { Node } from "../model/node.ts";
import { groupRepeatedExits } from "./event-groups.ts";
import { eventCacheMsPerNode, eventRowsMax, eventWindowMs } from "./limits.ts";
import type { EventRow, EventsResponse, MissingNode } from "./page/activity.ts";

/** Requests to any node of the swarm. They reject if the node cannot be reached. */
export interface NodeQueries {
  readTaskEvents(node: Node): Promise<readonly TaskEventJson[]>;
}

interface Collected<T> {
  readonly results: readonly { readonly node: Node; readonly items: readonly T[] }[];
  readonly missingNodes: readonly MissingNode[];
}

const serviceIdLabel = "com.docker.swarm.service.id";

export class SwarmActivity {
  readonly #queries: NodeQueries;
  readonly #clock: Clock;
  /** All browsers share one request to each node. */
  #taskEvents: { expiresAt: number; readonly value: Promise<Collected<TaskEventJson>> } | null =
    null;

  constructor(queries: NodeQueries, clock: Clock) {
    this.#queries = queries;
    this.#clock = clock;
  }

  /** A caller that is not an admin receives only the task events of the services that it can list. */
  async readEvents(backend: Backend, isAdmin: boolean): Promise<EventsResponse> {
    const [nodes, services] = await Promise.all([backend.nodes.list(), backend.services.list()]);
    const serviceIds = new Set(services.map(({ id }) => id));
    const { results, missingNodes } = await this.#collectTaskEvents(nodes);
    const now = this.#clock.now();
    const local = nodes.find(({ id }) => id === backend.system.swarm().nodeId);
    let events = await readManagerEvents(
      backend,
      local === undefined ? "" : getNodeName(local),
      now,
    );
    const merge = ({ node, items }: (typeof results)[number]) => {
      const visible = items.filter(
        ({ Time, Attributes }) =>
          now - Time <= eventWindowMs &&
          (isAdmin || serviceIds.has(Attributes[serviceIdLabel] ?? "")),
      );
      const rows = groupRepeatedExits(visible.map((event) => toTaskEventRow(node, event)));
      events = selectNewest([...events, ...rows]);
    };
    await runInSlices(eachInSteps(results, merge));
    return { events: selectNewest(events), missingNodes };
  }

  #collectTaskEvents(nodes: readonly Node[]): Promise<Collected<TaskEventJson>> {
    if (this.#taskEvents === null || this.#clock.now() >= this.#taskEvents.expiresAt) {
      const value = collect(nodes, (node) => this.#queries.readTaskEvents(node));
      const entry = { expiresAt: Number.POSITIVE_INFINITY, value };
      this.#taskEvents = entry;
      void value.then(() => {
        entry.expiresAt = this.#clock.now() + nodes.length * eventCacheMsPerNode;
      });
    }
    return this.#taskEvents.value;
  }
}

async function collect<T>(
  nodes: readonly Node[],
  read: (node: Node) => Promise<readonly T[]>,
): Promise<Collected<T>> {
  const missingNodes: MissingNode[] = [];
  const readNode = async (node: Node) => {
    const items = await read(node).catch((error: unknown) => {
      missingNodes.push({ name: getNodeName(node), reason: errorMessage(error) });
      return [];
    });
    return { node, items };
  };
  return { results: await Promise.all(nodes.map(readNode)), missingNodes };
}

/** Returns the swarm's events and this manager's own, except those of task containers. */
async function readManagerEvents(
  backend: Backend,
  nodeName: string,
  now: number,
): Promise<EventRow[]> {
  const toNs = (ms: number) => BigInt(ms) * 1_000_000n;
  const query = {
    sinceNs: toNs(now - eventWindowMs),
    untilNs: toNs(now),
    signal: AbortSignal.abort(),
  };
  const rows: EventRow[] = [];
  for await (const event of backend.system.events(query)) {
    const isTaskEvent = event.type === "container" && serviceIdLabel in event.attributes;
    if (!isTaskEvent) rows.push(toManagerEventRow(event, nodeName));
  }
  return rows;
}

function toManagerEventRow(event: EngineEvent, nodeName: string): EventRow {
  const { type, action, actorId, attributes, scope, timeNs } = event;
  const node = scope === "swarm" ? "" : nodeName;
  const time = Number(timeNs / 1_000_000n);
  return { key: String(timeNs), time, node, type, action, actorId, attributes };
}

function toTaskEventRow(node: Node, { Time, Action, ID, Attributes }: TaskEventJson): EventRow {
  return {
    key: `${ID} ${Action} ${Time}`,
    time: Time,
    node: getNodeName(node),
    type: "container",
    action: Action,
    actorId: ID,
    attributes: Attributes,
  };
}

function selectNewest(events: readonly EventRow[]): EventRow[] {
  return events.toSorted((a, b) => b.time - a.time).slice(0, eventRowsMax);
}

function getNodeName(node: Node): string {
  return node.description?.hostname || node.id;
}
