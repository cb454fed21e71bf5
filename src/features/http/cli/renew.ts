/** `shoal http renew` requests new certificates, and waits for the outcome. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { failure } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import {
  httpApiPath,
  type RenewalRequest,
  type RevocationRequest,
  type RouteStatus,
} from "../model/status.ts";
import { fetchRoutes } from "./list.ts";
import { reportObstacles, waitForRevocations } from "./revoke.ts";

/** The pause between two polls doubles from the first value to the second. */
const [pollMsMin, pollMsMax] = [50, 1_000];
/** Until then, the reason and the next attempt may still be those from before the request. */
const answerWaitMs = 10_000;
/**
 * @limit HTTP settings and access logs: Wait of `shoal http renew` for the next outcome, in
 * milliseconds. The leader keeps trying.
 */
const renewalWaitMs = 600_000;

export const renew: CommandSpec = {
  name: "renew",
  usage: "[OPTIONS] [HOST...]",
  summary: "Replace the certificates of host names now",
  arguments: [0, null],
  flags: [
    {
      name: "all",
      short: "a",
      kind: "bool",
      help: "Renew every certificate that the swarm issues or orders",
    },
    { name: "detach", short: "d", kind: "bool", help: "Exit without waiting for the certificates" },
    {
      name: "revoke",
      kind: "bool",
      help: "Revoke the old certificates afterward, because their keys may be stolen",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const isAll = flags.isEnabled("all");
    if (isAll === args.length > 0) throw failure("invalid", "specify either host names or --all");
    const search = new URLSearchParams(isAll ? { all: "1" } : args.map((host) => ["host", host]));
    if (flags.isEnabled("revoke")) return await revoke(cli, search, flags.isEnabled("detach"));
    const path = `${httpApiPath}/renew?${search}`;
    const requests = await cli.engine().json<readonly RenewalRequest[]>("POST", path);
    if (requests.length === 0) warn(cli, "No name has a certificate that can be renewed.");
    if (!flags.isEnabled("detach")) return await waitForRenewals(cli, requests);
    for (const { Host } of requests) printLine(cli, Host);
    return 0;
  },
};

/** Returns 0 only if every certificate is revoked, or with `isDetached`, if every one will be. */
async function revoke(cli: Cli, search: URLSearchParams, isDetached: boolean): Promise<number> {
  const requests = await cli
    .engine()
    .json<readonly RevocationRequest[]>("POST", `${httpApiPath}/revoke?${search}`)
    .catch((error) => {
      if (!(error instanceof DaemonError && classifyApiError(error) === "unknown-route"))
        throw error;
      throw failure("not-implemented", "this daemon does not support --revoke; upgrade it first");
    });
  if (requests.length === 0) warn(cli, "No name has a valid certificate.");
  if (isDetached) {
    for (const { Host, Renews, Revocations } of requests) {
      if (Renews || Revocations.length > 0) printLine(cli, Host);
    }
    return reportObstacles(cli, requests);
  }
  const renewals = requests.filter(({ Renews }) => Renews);
  return Math.max(
    await waitForRenewals(cli, renewals),
    await waitForRevocations(cli, requests),
    reportObstacles(cli, requests),
  );
}

async function waitForRenewals(cli: Cli, requests: readonly RenewalRequest[]): Promise<number> {
  /** The requests without an outcome, and the last reason that was printed for each. */
  const pending = new Map(requests.map((request) => [request, ""]));
  let [exitCode, progressAt] = [0, cli.now()];
  for (let pauseMs = pollMsMin; pending.size > 0; pauseMs = Math.min(2 * pauseMs, pollMsMax)) {
    await sleep(pauseMs, undefined, { signal: cli.signal });
    const served = (await fetchRoutes(cli)).Routes.filter(({ TLS }) => TLS !== "");
    const routes = new Map(served.map((route) => [route.Host, route]));
    const waitedMs = cli.now() - progressAt;
    for (const [request, printed] of pending) {
      const route = routes.get(request.Host);
      const { state, text } = judgeRenewal(request, route, cli.now(), waitedMs);
      if (state === "pending") {
        if (text !== printed && text !== "") warn(cli, escapeLine(`${request.Host}: ${text}`));
        pending.set(request, text);
        continue;
      }
      pending.delete(request);
      progressAt = cli.now();
      if (state === "renewed") printLine(cli, `${request.Host}: ${text}`);
      else warn(cli, escapeLine(`${request.Host}: not renewed: ${text}`));
      if (state === "failed") exitCode = 1;
    }
  }
  return exitCode;
}

/** `waitedMs` is the time since the request, or since another name had its outcome. */
export function judgeRenewal(
  request: RenewalRequest,
  route: Pick<RouteStatus, "Certificate" | "Issuance"> | undefined,
  nowMs: number,
  waitedMs: number,
): { readonly state: "pending" | "renewed" | "failed"; readonly text: string } {
  if (route === undefined) return { state: "failed", text: "no route has this name any more" };
  const { Certificate, Issuance } = route;
  if (Certificate !== null && Certificate.Serial !== request.Serial) {
    const { Issuer, NotAfter } = Certificate;
    return { state: "renewed", text: `renewed by ${Issuer}, valid until ${NotAfter}` };
  }
  if (Issuance === null) return { state: "failed", text: "the request was withdrawn" };
  const { Reason, Failures, NextAttempt } = Issuance;
  const isAnswered = waitedMs >= answerWaitMs;
  // A limit of the certificate authority also applies to a requested renewal.
  const isPostponed = NextAttempt !== null && Date.parse(NextAttempt) > nowMs + renewalWaitMs;
  if (Failures <= request.Failures && !(isAnswered && isPostponed) && waitedMs < renewalWaitMs) {
    return { state: "pending", text: isAnswered ? Reason : "" };
  }
  const next =
    NextAttempt === null ? "the leader keeps trying" : `the next attempt is at ${NextAttempt}`;
  return { state: "failed", text: `${Reason || "no answer yet"}; ${next}` };
}
