/** Increments the counters of the table `traffic`. */
import { latencyBoundsMs, statusClasses } from "../../model/traffic.ts";
import { asleepIndex, unreachedIndex } from "../counters.ts";
import { is, when } from "../syntax.ts";
import { asleepStatus } from "./sleep.ts";

export const trafficKey =
  "var(txn.group),concat(,txn.counted,/),concat(,txn.domain),concat(,txn.prefix)";

export function trackRequest(): string {
  return `http-request track-sc0 ${trafficKey} table traffic`;
}

export function countResponses(): string[] {
  const isAsleep = is("status", asleepStatus);
  const increment = (index: number, ...conditions: string[]) =>
    when(`http-after-response set-var(txn.count) sc_inc_gpc(${index},0)`, ...conditions);
  const count = (index: number, condition: string) => increment(index, condition, `!${isAsleep}`);
  const lowerBounds = [0, ...latencyBoundsMs.map((bound) => bound + 1)];
  return [
    "http-response set-var(txn.ms) date(0,ms),sub(txn.start)",
    "http-response sc-set-gpt(0,0) sc_get_gpt(0,0),add(txn.ms)",
    // Unlike the rules above, these also apply to the proxy's own responses.
    increment(asleepIndex, isAsleep),
    count(unreachedIndex, `${is("failure", "SC")} { var(txn.server) -m sub . }`),
    "http-after-response set-var(txn.ms) date(0,ms),sub(txn.start)",
    ...statusClasses.map((_, index) => count(index, `{ status ${index + 1}00:${index + 1}99 }`)),
    ...lowerBounds.map((lower, index) =>
      count(
        statusClasses.length + index,
        `{ var(txn.ms) -m int ${lower || ""}:${latencyBoundsMs[index] ?? ""} }`,
      ),
    ),
  ];
}
