/** `shoal http renew` requests new certificates, and waits for the outcome. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Cli, printLine, warn } from "../../cli/cli.ts";
import type { CommandSpec } from "../../cli/command.ts";
import { escapeLine } from "../../cli/output/escape.ts";
import { failure } from "../../lib/errors.ts";
import { httpApiPath, type RenewalRequest, type RouteStatus } from "../model/status.ts";
import { fetchRoutes } from "./list.ts";

/** The pause between two polls doubles from the first value to the second. */
const [pollMsMin, pollMsMax] = [50, 1_000];
/** The command gives up if no name has had an outcome for this long. */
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
  ],
  run: async ({ cli, args, flags }) => {
    const isAll = flags.isEnabled("all");
    if (isAll === args.length > 0) throw failure("invalid", "specify either host names or --all");
    const search = new URLSearchParams(isAll ? { all: "1" } : args.map((host) => ["host", host]));
    const path = `${httpApiPath}/renew?${search}`;
    const requests = await cli.engine().json<readonly RenewalRequest[]>("POST", path);
    if (requests.length === 0) warn(cli, "No name has a certificate that can be renewed.");
    if (!flags.isEnabled("detach")) return await waitForRenewals(cli, requests);
    for (const { Host } of requests) printLine(cli, Host);
    return 0;
  },
};

async function waitForRenewals(cli: Cli, requests: readonly RenewalRequest[]): Promise<number> {
  const pending = new Set(requests);
  let [exitCode, deadline] = [0, cli.now() + renewalWaitMs];
  for (let pauseMs = pollMsMin; pending.size > 0; pauseMs = Math.min(2 * pauseMs, pollMsMax)) {
    await sleep(pauseMs, undefined, { signal: cli.signal });
    const served = (await fetchRoutes(cli)).Routes.filter(({ TLS }) => TLS !== "");
    const routes = new Map(served.map((route) => [route.Host, route]));
    const lastChance = cli.now() >= deadline;
    for (const request of pending) {
      const outcome = judgeRenewal(request, routes.get(request.Host), cli.now(), lastChance);
      if (outcome === null) continue;
      pending.delete(request);
      deadline = cli.now() + renewalWaitMs;
      if (outcome.isRenewed) printLine(cli, `${request.Host}: ${outcome.text}`);
      else warn(cli, escapeLine(`${request.Host}: not renewed: ${outcome.text}`));
      if (!outcome.isRenewed) exitCode = 1;
    }
  }
  return exitCode;
}

/** Returns null while the outcome is open, unless it is the last chance. */
export function judgeRenewal(
  request: RenewalRequest,
  route: RouteStatus | undefined,
  nowMs: number,
  isLastChance: boolean,
): { readonly isRenewed: boolean; readonly text: string } | null {
  if (route === undefined) return { isRenewed: false, text: "no route has this name any more" };
  const { Certificate, Issuance } = route;
  if (Certificate !== null && Certificate.Serial !== request.Serial) {
    const { Issuer, NotAfter } = Certificate;
    return { isRenewed: true, text: `renewed by ${Issuer}, valid until ${NotAfter}` };
  }
  if (Issuance === null) return { isRenewed: false, text: "the request was withdrawn" };
  const { Reason, Failures, NextAttempt } = Issuance;
  const hasFailed = Failures > request.Failures;
  // A limit of the certificate authority also applies to a requested renewal.
  const isPostponed =
    !Issuance.Requested && NextAttempt !== null && Date.parse(NextAttempt) > nowMs + renewalWaitMs;
  if (!hasFailed && !isPostponed && !isLastChance) return null;
  const next =
    NextAttempt === null ? "the leader keeps trying" : `the next attempt is at ${NextAttempt}`;
  return { isRenewed: false, text: `${Reason || "no answer yet"}; ${next}` };
}
