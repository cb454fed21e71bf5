/** The part of `shoal http renew --revoke` that reports the revocations. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import type { RevocationRequest, RevocationStatus } from "../model/status.ts";
import { fetchRoutes } from "./list.ts";

const [pollMsMin, pollMsMax] = [50, 1_000];
/**
 * @limit HTTP settings and access logs: Wait of `shoal http renew --revoke` for the next revocation,
 * in milliseconds. The leader keeps trying.
 */
const revocationWaitMs = 120_000;

/** Returns the exit code. */
export function reportObstacles(cli: Cli, requests: readonly RevocationRequest[]): number {
  const refused = requests.filter(({ Obstacle }) => Obstacle !== "");
  for (const { Host, Obstacle } of refused)
    warn(cli, escapeLine(`${Host}: not revoked: ${Obstacle}`));
  return refused.length === 0 ? 0 : 1;
}

/** Returns the exit code. It is called when the renewals have had their outcome. */
export async function waitForRevocations(
  cli: Cli,
  requests: readonly RevocationRequest[],
): Promise<number> {
  const pending = new Set(
    requests.flatMap(({ Host, Revocations }) => Revocations.map((Serial) => ({ Host, Serial }))),
  );
  let [exitCode, progressAt] = [0, cli.now()];
  for (let pauseMs = pollMsMin; pending.size > 0; pauseMs = Math.min(2 * pauseMs, pollMsMax)) {
    await sleep(pauseMs, undefined, { signal: cli.signal });
    const { Routes, Revocations = [] } = await fetchRoutes(cli);
    const statuses = new Map(Revocations.map((one) => [`${one.Host} ${one.Serial}`, one]));
    const served = new Set(Routes.map(({ Host, Certificate }) => `${Host} ${Certificate?.Serial}`));
    const isLate = cli.now() - progressAt >= revocationWaitMs;
    for (const entry of pending) {
      const key = `${entry.Host} ${entry.Serial}`;
      const outcome = judgeRevocation(statuses.get(key), served.has(key) || isLate);
      if (outcome === null) continue;
      pending.delete(entry);
      progressAt = cli.now();
      const line = escapeLine(`${entry.Host}: certificate ${entry.Serial} ${outcome.text}`);
      if (outcome.isDone) printLine(cli, line);
      else {
        warn(cli, line);
        exitCode = 1;
      }
    }
  }
  return exitCode;
}

/** Returns null to keep waiting, unless `isFinal`. */
function judgeRevocation(
  status: RevocationStatus | undefined,
  isFinal: boolean,
): { readonly isDone: boolean; readonly text: string } | null {
  if (status?.State === "revoked") return { isDone: true, text: "is revoked" };
  if (status?.State === "expired")
    return { isDone: true, text: "has expired, and needs no revocation" };
  if (status?.State !== "failing" && !isFinal) return null;
  const reason = status?.Reason ?? "its state is unknown";
  const text = `is not revoked yet: ${reason}; the leader keeps trying, and \`shoal http ls\` warns until it has succeeded`;
  return { isDone: false, text };
}
