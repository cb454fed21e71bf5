/** Queries the access log of one node, and applies the filters for a node that ignores them. */
import { parseTimestampNs } from "../../../engine/rfc3339.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { type NodeLogQuery, type NodeLogRecord, writeNodeLogQuery } from "../model/access-log.ts";
import { compileLogFilters } from "../model/log-filter.ts";

export async function* queryNodeLog(
  node: Node,
  query: NodeLogQuery,
  read: (search: URLSearchParams) => AsyncIterable<string>,
): AsyncIterable<NodeLogRecord> {
  async function* request(changes: Partial<NodeLogQuery>): AsyncIterable<NodeLogRecord> {
    const slices = new TimeSlices();
    for await (const text of read(writeNodeLogQuery({ ...query, ...changes }))) {
      yield JSON.parse(text) as NodeLogRecord;
      if (slices.isExpired()) await slices.next();
    }
  }
  const { filters, untilNs, tail, follow } = query;
  if ((filters ?? untilNs) === undefined || hasLevel(node, featureLevels.frontDoor))
    return yield* request({});
  const matches = compileLogFilters(filters ?? {});
  const isLate = (time: string) =>
    untilNs !== undefined && (parseTimestampNs(time) ?? 0n) > untilNs;
  const isSelected = (record: NodeLogRecord) =>
    "Error" in record ||
    (!isLate(record.Time) && (!("Request" in record) || matches(record.Request)));
  // The time of the last line that was read, and the number of lines with that time.
  let [time, repeatedCount] = ["", 0];
  if (tail > 0) {
    // The node would count lines that do not match, so its whole log is read.
    let last: NodeLogRecord[] = [];
    for await (const record of request({ follow: false, tail: -1 })) {
      if ("Error" in record) return yield record;
      [time, repeatedCount] = [record.Time, record.Time === time ? repeatedCount + 1 : 1];
      if (isSelected(record)) last.push(record);
      if (last.length > tail + Math.min(tail, 10_000)) last = last.slice(-tail);
    }
    yield* last.slice(-tail);
    if (!follow) return;
  }
  const sinceNs = time === "" ? query.sinceNs : parseTimestampNs(time);
  for await (const record of request({ tail: tail === 0 ? 0 : -1, sinceNs })) {
    const isRepeated = "Time" in record && record.Time === time && repeatedCount-- > 0;
    if (!isRepeated && isSelected(record)) yield record;
  }
}
