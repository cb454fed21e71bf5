/** Turns what a manager writes into events of this node's stream (docker events, scope swarm). */
import type { EventLog } from "../../engine/event-log.ts";
import type { Manager } from "../../manager/manager.ts";
import type { EngineEvent } from "../../model/event.ts";
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import { type Task, taskName } from "../../model/task.ts";
import { dataNotice } from "../../model/task-notice.ts";
import { isSeparatedFromData } from "../../model/task-volumes.ts";
import type { Change } from "../../store/types.ts";

/** Follows one manager at a time; null stops. */
export function createSwarmEvents(events: EventLog): { follow(manager: Manager | null): void } {
  let unwatch: () => void = () => {};
  return {
    follow(manager) {
      unwatch();
      unwatch =
        manager?.store.watch(({ changes }) => {
          for (const change of changes) {
            const event = eventOf(change);
            if (event !== null) events.publish(event);
          }
        }) ?? (() => {});
    },
  };
}

/** The event of one row change, with what it changed (moby daemon/events.go); null where docker has none: tasks, the cluster, our own book-keeping. */
export function eventOf(change: Change): Omit<EngineEvent, "timeNs"> | null {
  const row = change.after ?? change.before;
  if (row === null) return null;
  const isGone = change.after === null || (change.table === "networks" && change.after.removed);
  const action = change.before === null ? "create" : isGone ? "remove" : "update";
  const base = { action, actorId: row.id, scope: "swarm" } as const;
  switch (change.table) {
    case "services": {
      const { before, after } = change;
      const attributes: Record<string, string> = { name: (after ?? before)?.spec.name ?? "" };
      if (before !== null && after !== null) serviceChanges(attributes, before, after);
      return { ...base, type: "service", attributes };
    }
    case "networks": {
      const { before, after } = change;
      // Of one that its user removed nothing is heard any more, until its row goes and then.
      if (before?.removed === true) return null;
      if (before !== null && after !== null && isSameToUsers(before, after)) return null;
      const name = (after ?? before)?.spec.name ?? "";
      return { ...base, type: "network", attributes: { name, type: "overlay" } };
    }
    case "nodes": {
      const { before, after } = change;
      if (before !== null && after !== null && isOnlySilence(before, after)) return null;
      const attributes: Record<string, string> = {
        name: (after ?? before)?.description?.hostname ?? "",
      };
      if (before !== null && after !== null) nodeChanges(attributes, before, after);
      return { ...base, type: "node", attributes };
    }
    case "secrets":
    case "configs": {
      const name = (change.after ?? change.before)?.spec.name ?? "";
      return {
        ...base,
        type: change.table === "secrets" ? "secret" : "config",
        attributes: { name },
      };
    }
    case "tasks":
      return dataLeftEvent(change.before, change.after);
    case "hostedManifests":
    case "clusters":
      return null;
    default:
      return change satisfies never;
  }
}

/** Returns the event for a task that has just been placed away from the data of its slot. */
function dataLeftEvent(before: Task | null, task: Task | null): Omit<EngineEvent, "timeNs"> | null {
  if (task?.data === undefined || before === null || isSeparatedFromData(before)) return null;
  const message = dataNotice(task);
  if (message === null) return null;
  return {
    type: "service",
    action: "data_left",
    actorId: task.serviceId,
    scope: "swarm",
    attributes: { name: task.serviceName, task: taskName(task), node: task.data.nodeName, message },
  };
}

/** The leader records from time to time how long a node has been down, which is no event. */
function isOnlySilence(before: Node, after: Node): boolean {
  const bothDown = before.state === "down" && after.state === "down";
  return bothDown && JSON.stringify(before.silence) !== JSON.stringify(after.silence);
}

function serviceChanges(attributes: Record<string, string>, before: Service, after: Service): void {
  note(attributes, "image", before.spec.task.container.image, after.spec.task.container.image);
  const [was, is] = [before.spec.mode, after.spec.mode];
  if (was.kind === "replicated" && is.kind === "replicated") {
    note(attributes, "replicas", String(was.replicas), String(is.replicas));
  }
  if (after.updateStatus !== null) {
    note(attributes, "updatestate", before.updateStatus?.state ?? "", after.updateStatus.state);
  }
}

function nodeChanges(attributes: Record<string, string>, before: Node, after: Node): void {
  note(attributes, "availability", before.spec.availability, after.spec.availability);
  note(attributes, "role", before.spec.role, after.spec.role);
  note(attributes, "state", before.state, after.state);
}

/** `what.old` and `what.new`, where they differ; an old value that was not there is left out. */
function note(
  attributes: Record<string, string>,
  what: string,
  before: string,
  after: string,
): void {
  if (before === after) return;
  if (before !== "") attributes[`${what}.old`] = before;
  attributes[`${what}.new`] = after;
}

/** Each address given out moves the cursor, and a service that joins writes the row as it is: nothing of it is docker's to tell. */
function isSameToUsers(before: Network, after: Network): boolean {
  return JSON.stringify(shown(before)) === JSON.stringify(shown(after));
}

function shown({ meta: _meta, cursor: _cursor, ...rest }: Network): object {
  return rest;
}
