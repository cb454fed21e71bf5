/** The intended differences from nginx and Traefik, and the limits that docs/reference/http.md states. */
import { headerBufferBytes } from "../../src/features/http/node/limits.ts";
import type { Difference } from "./compare.ts";
import type { Case } from "./generate.ts";
import { getLastReply, isUndecodable, type Observation, type Violation } from "./judge.ts";

const differences: Record<string, (difference: Difference, plan: Case) => boolean> = {
  "A GET, HEAD or OPTIONS whose response is lost is repeated once, also with a single task.": (
    { theirs },
    { behavior, method },
  ) => theirs === "502" && behavior === "flaky" && ["GET", "HEAD", "OPTIONS"].includes(method),
  "On a name with several routes, a path that tasks can read in several ways gets 400.": (
    { aspect, ours },
    { site },
  ) => aspect === "result" && ours === "400" && site === "guarded",
  "On a name with one route, the task decides about a path that cannot be decoded.": (
    { aspect, theirs },
    { site, path },
  ) => aspect === "result" && theirs === "400" && site !== "guarded" && isUndecodable(path),
  "On a name with one route, the path is matched as it is written.": ({ aspect }, { site, path }) =>
    aspect === "result" && site === "partial" && /^[^?]*(%|\/[./])/.test(path),
  "Shoal takes the client from Forwarded, and from headers after a PROXY header.": (
    { aspect, ours, theirs },
    { front },
  ) =>
    (front.form === "forwarded" || (front.preamble !== null && front.stated.length > 0)) &&
    (aspect === "client" || (aspect === "result" && theirs === "403" && ours !== "redirect")),
  "Shoal takes the scheme from Forwarded, and from the port 443 in a PROXY header.": (
    { aspect, ours, theirs },
    { front },
  ) =>
    ["forwarded", "ends-tls"].includes(front.form) &&
    (aspect === "scheme" || [ours, theirs].includes("redirect")),
};

const replyRules = ["reply", "differs-result"];
/** The rules that a request breaks by ending without a status. */
const statusRules = [...replyRules, "denied"];
/** The proxy recognizes a repeated upload for this long. */
const repetitionMsMax = 1_000;

const limits: Record<string, (rule: string, seen: Observation, isOld: boolean) => boolean> = {
  "A request can end without a status if its task exits just after an interim response.": (
    rule,
    seen,
  ) => seen.plan.behavior === "interim-close" && statusRules.includes(rule) && lacksStatus(seen),
  "An HTTP/2 client then repeats an idempotent request by itself.": (rule, seen) =>
    seen.plan.behavior === "interim-close" && rule === "at-most-twice" && seen.replies.length > 1,
  "With HAProxy 2.6, an upload that its task breaks off can end without a status.": (
    rule,
    seen,
    isOld,
  ) => isOld && isBrokenUpload(seen) && statusRules.includes(rule) && lacksStatus(seen),
  "With HAProxy 2.6, a chunked response that breaks off looks complete to an HTTP/2 client.": (
    rule,
    { plan },
    isOld,
  ) =>
    isOld && plan.client === "http2" && plan.behavior === "half-chunk" && replyRules.includes(rule),
  "With HAProxy 2.6, a large response can stall if it follows an interim response at once.": (
    rule,
    { plan },
    isOld,
  ) =>
    isOld &&
    plan.behavior === "interim" &&
    plan.response.bytes > headerBufferBytes &&
    ["hung", ...replyRules].includes(rule),
  "With HAProxy 2.6, a gRPC call can stall if both sides send 256 KiB or more at once.": (
    rule,
    seen,
    isOld,
  ) =>
    isOld &&
    seen.plan.client === "grpc" &&
    Math.min(seen.plan.body.bytes, seen.plan.response.bytes) >= 256 * 1024 &&
    getLastReply(seen).end === "hung" &&
    ["hung", "logged", ...replyRules].includes(rule),
  "With HAProxy 2.6, a request without a status is counted, but can be missing from the log.": (
    rule,
    seen,
    isOld,
  ) =>
    isOld &&
    rule === "logged" &&
    lacksStatus(seen) &&
    (seen.plan.behavior === "interim-close" || isBrokenUpload(seen)),
  "With HAProxy 2.6, only the prompt repetition of a POST or PATCH with a length is stopped.": (
    rule,
    seen,
    isOld,
  ) => {
    const { method, body } = seen.plan;
    const isStopped =
      method !== "PUT" &&
      seen.plan.client !== "grpc" &&
      body.hasLength &&
      seen.ms < repetitionMsMax;
    // The library for gRPC repeats a call without showing it, so the records have a surplus request.
    const isRepeated =
      seen.plan.client === "grpc"
        ? seen.arrivals.length > 1 && ["at-most-once", "logged", "counted"].includes(rule)
        : rule.startsWith("at-most") && seen.replies.length > 1;
    return isOld && isBrokenUpload(seen) && isRepeated && !isStopped;
  },
};

function lacksStatus(seen: Observation): boolean {
  return getLastReply(seen).status === null || seen.replies.length > 1;
}

/** A short timeout can end before a busy machine has passed on a large body. */
function isBrokenUpload({ plan: { behavior, body } }: Observation): boolean {
  if (behavior.startsWith("stall")) return body.bytes > headerBufferBytes;
  return behavior.endsWith("-early") && body.bytes > 0;
}

/** Returns the reason, or undefined if the difference is not intended. */
export function explainDifference(difference: Difference, plan: Case): string | undefined {
  return Object.entries(differences).find(([, applies]) => applies(difference, plan))?.[0];
}

/** `isOld` is true for HAProxy before 2.8. */
export function explainViolation(
  { rule }: Violation,
  seen: Observation,
  isOld: boolean,
): string | undefined {
  return Object.entries(limits).find(([, applies]) => applies(rule, seen, isOld))?.[0];
}
