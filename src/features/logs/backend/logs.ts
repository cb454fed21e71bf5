/** The backend operations for archived logs. They apply the rights of the store's user themselves. */

import type { LogBackend, LogScope, LogSearchQuery } from "../../../backend/logs.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { type Clock, waitAtMost } from "../../../lib/clock.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { compileLinePattern } from "../../../patterns/patterns.ts";
import type { View } from "../../../store/types.ts";
import type { ArchiveRequest, LineFilter, RemovalReply } from "../../../wire/logs.ts";
import { isVisible } from "../../access/control/visibility.ts";
import type { AuditNotes } from "../../access/model/audit.ts";
import { AccessDenied } from "../../access/model/user.ts";
import { findUnknownName, type LogSelection, selectLogs } from "../control/selection.ts";
import { resultBytesMax, resultLinesMax } from "../model/limits.ts";
import type { LogLineRecord, LogRecord } from "../model/search.ts";
import { listNames } from "../model/selector.ts";
import {
  formatTimeNs,
  type LoggedTask,
  type LogLine,
  withoutLineEnding,
} from "../model/task-log.ts";
import {
  type ArchiveConnector,
  type Connection,
  connectAll,
  createConnector,
  describeFailure,
  hasArchive,
  listNodes,
  type NodeFailure,
  toFailure,
} from "./archives.ts";
import type { ShownTasks } from "./service-logs.ts";
import { SwarmSearch } from "./swarm-search.ts";

/** A search waits this long for the leader, because it is needed most during an outage. */
const leaderWaitMs = 2_000;
const removalMsMax = 300_000;

export interface LogBackendOptions {
  readonly swarm: Pick<SwarmNode, "manager" | "identity" | "state">;
  readonly store: Pick<StoreAccess, "linearizedState" | "restrictedUser">;
  readonly clock: Clock;
  readonly shownTasks?: ShownTasks | undefined;
  /** Replaces the connections to the nodes. */
  readonly connectToArchive?: ArchiveConnector | undefined;
}

export function createLogBackend(options: LogBackendOptions): LogBackend {
  const { swarm, store, clock, shownTasks } = options;
  const connect = options.connectToArchive ?? createConnector(swarm);
  const user = store.restrictedUser;
  return {
    async search(query, signal, audit) {
      const manager = swarm.manager();
      const view = () => manager.store.view();
      if (query.grep !== null) await compileLinePattern(query.grep, query.ignoresCase);
      await waitAtMost(clock, leaderWaitMs, Promise.allSettled([store.linearizedState()]));
      const selection = selectLogs(view(), user, query);
      noteSelection(audit, selection);
      const { selector } = selection;
      const request = { selector, filter: toFilter(query), follow: query.follow };
      const search = new SwarmSearch({ view, connect, request, nowMs: clock.now(), signal });
      await search.open();
      audit?.noteStacks(search.listStacks());
      const inventories = search.listInventories();
      const error = inventories && findUnknownName(selection, inventories);
      if (error === null) return toRecords(search, view);
      search.close();
      throw error;
    },
    async listNames(stack, signal) {
      const manager = swarm.manager();
      const view = () => manager.store.view();
      const { selector } = selectLogs(view(), user, {
        stack,
        services: [],
        task: null,
        node: null,
      });
      const filter = toFilter({
        grep: null,
        ignoresCase: false,
        sinceNs: null,
        untilNs: null,
        tail: 0,
      });
      const request = { selector, filter, follow: false };
      const search = new SwarmSearch({ view, connect, request, nowMs: clock.now(), signal });
      await search.open().finally(search.close);
      return {
        Stacks: listNames(search.listStacks()),
        Services: listNames(search.listServiceNames()),
      };
    },
    async remove(scope, audit) {
      const { view } = await store.linearizedState();
      const selection = selectLogs(view, user, scope);
      noteSelection(audit, selection);
      const request = { kind: "remove", selector: selection.selector } as const;
      const connections = await connectAll(listNodes(view).filter(hasArchive), connect);
      const results = await Promise.all(connections.map((one) => removeFrom(one, request)));
      const replies = results.filter((result) => "files" in result);
      // The other services of the request have lost their files by now, so the result is reported too.
      const unknown =
        replies.length === results.length ? findUnknownName(selection, replies) : null;
      audit?.noteStacks(replies.flatMap(({ stacks = [] }) => stacks));
      const isEmpty = replies.every(({ files }) => files === 0);
      if (isEmpty && (unknown !== null || replies.length < results.length)) audit?.noteFailure();
      return {
        Unknown: unknown?.message ?? "",
        Containers: replies.reduce((sum, { containers }) => sum + containers, 0),
        Files: replies.reduce((sum, { files }) => sum + files, 0),
        Bytes: replies.reduce((sum, { bytes }) => sum + bytes, 0),
        Errors: results.flatMap((one) => ("state" in one ? describeFailure(one, !user) : [])),
      };
    },
    findRemovedTask(taskId) {
      const task = shownTasks?.find(taskId);
      if (task === undefined || user === null) return task;
      const view = swarm.manager().store.view();
      const service = view.table("services").get(task.serviceId);
      return service && isVisible(user, view, "services", service) ? task : undefined;
    },
  };
}

/** The user is told that a hidden service is unknown, so only the audit log shows the refusal. */
function noteSelection(audit: AuditNotes | undefined, { stacks, isRefused }: LogSelection): void {
  audit?.noteStacks(stacks);
  if (isRefused) audit?.noteError(new AccessDenied("not-found", "stack", "the logs are hidden"));
}

function toFilter({
  grep,
  ignoresCase,
  sinceNs,
  untilNs,
  tail,
}: Omit<LogSearchQuery, keyof LogScope | "follow">): LineFilter {
  const [since, until] = [sinceNs, untilNs].map((ns) => (ns === null ? null : formatTimeNs(ns)));
  const bounds = { since: since ?? null, until: until ?? null };
  return { grep, ignoresCase, ...bounds, streams: ["stdout", "stderr"], tail, isServiceLog: false };
}

async function removeFrom(
  connection: Connection,
  request: ArchiveRequest,
): Promise<RemovalReply | NodeFailure> {
  if (!("channel" in connection)) return connection;
  const { node, channel } = connection;
  try {
    await channel.send(request);
    return (await channel.receive<RemovalReply>(removalMsMax)).message;
  } catch (error) {
    return toFailure(node, error);
  } finally {
    channel.close();
  }
}

/** The limits on the result apply to the lines that existed when the search began. */
async function* toRecords(search: SwarmSearch, view: () => View): AsyncIterable<LogRecord> {
  const slices = new TimeSlices();
  let [count, bytes, lastTime, isFinished] = [0, 0, "", false];
  for await (const event of search.events()) {
    if (event.kind === "warning") yield { Type: "warning", Message: event.message };
    if (event.kind === "truncated") return yield truncate(event.limit, event.reached);
    isFinished ||= event.kind === "finished";
    for (const line of event.kind === "lines" ? event.lines : []) {
      // Lines with the same time stay together, so that the next search repeats none.
      if (!isFinished && line.time !== lastTime) {
        if (count >= resultLinesMax) return yield truncate(`${resultLinesMax} lines`, line.time);
        if (bytes >= resultBytesMax)
          return yield truncate(`${resultBytesMax >> 20} MiB`, line.time);
      }
      [count, bytes, lastTime] = [count + 1, bytes + line.text.length, line.time];
      const task = search.getTask(line);
      // Each line needs a new view, because an entry can be applied while the previous one is sent.
      const node = view().table("nodes").get(task.nodeId);
      yield toRecord(line, task, node?.description?.hostname ?? task.nodeName);
      if (slices.isExpired()) await slices.next();
    }
    if (event.kind === "finished" && !search.follows) yield { Type: "end", Truncated: "" };
  }
}

function truncate(limit: string, reached: string): LogRecord {
  const advice = reached === "" ? "select fewer logs" : `continue with --since ${reached}`;
  return { Type: "end", Truncated: `the search has reached its limit of ${limit}; ${advice}` };
}

function toRecord(line: LogLine, task: LoggedTask, nodeName: string): LogLineRecord {
  return {
    Type: "line",
    Time: line.time,
    Stream: line.stream,
    Text: withoutLineEnding(line.text),
    Stack: task.stack,
    Service: task.serviceName,
    ServiceID: task.serviceId,
    TaskID: task.id,
    Slot: task.slot,
    Node: nodeName,
    NodeID: task.nodeId,
  };
}
