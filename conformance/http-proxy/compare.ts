/** Finds where nginx and Traefik agree with each other and Shoal differs. */
import { behaviors, type Case, harmless } from "./generate.ts";
import { getLastReply, isCutShort, type Observation, readFolded, type Violation } from "./judge.ts";

export type Aspect = "result" | "service" | "path" | "body" | "headers" | "client" | "scheme";

export interface Difference extends Violation {
  readonly aspect: Aspect;
  readonly ours: string;
  readonly theirs: string;
}

/** Returns false for a case that one of the two cannot be configured for. */
export function isComparable({ behavior, client, setup, front }: Case): boolean {
  // Traefik has no timeout for a response's body, or for HTTP/2 without TLS.
  if (behavior === "stall-body" || (behavior === "stall" && client === "grpc")) return false;
  // A listener of nginx expects the PROXY protocol from all peers or from none.
  return !setup.usesProxyProtocol || front.preamble !== null;
}

/** Leaves out what depends on timing. */
function summarize(seen: Observation): Partial<Record<Aspect, string>> {
  const arrival = seen.arrivals.at(-1);
  const result = !isCutShort(seen) && { result: describeResult(seen) };
  if (arrival === undefined) return { ...result };
  const names = arrival.headers.filter(([, value]) => value === harmless).map(([name]) => name);
  const first = (name: string) => readFolded(arrival, name)[0]?.split(",")[0] ?? "";
  return {
    ...result,
    service: arrival.pool,
    path: arrival.path,
    ...(arrival.bodyBytes !== null && { body: String(arrival.bodyBytes) }),
    headers: names
      .map((name) => name.toLowerCase())
      .toSorted()
      .join(),
    client: first("x-forwarded-for"),
    scheme: first("x-forwarded-proto").replace("ws", "http"),
  };
}

function describeResult(seen: Observation): string {
  const { end, status } = getLastReply(seen);
  const isBroken = behaviors.brokenBodies.includes(seen.plan.behavior) && status === 502;
  if (end !== "complete" || isBroken) return end === "left" ? end : "broken";
  return status === 301 || status === 308 ? "redirect" : String(status);
}

export function compare(shoal: Observation, peers: readonly Observation[]): Difference[] {
  const [first, second] = peers.map(summarize);
  if (first === undefined || second === undefined) return [];
  return (Object.entries(summarize(shoal)) as [Aspect, string][]).flatMap(([aspect, ours]) => {
    const theirs = first[aspect];
    if (theirs === undefined || theirs !== second[aspect] || theirs === ours) return [];
    const text = `Shoal has "${ours}" where nginx and Traefik have "${theirs}"`;
    return [{ rule: `differs-${aspect}`, text, aspect, ours, theirs }];
  });
}
