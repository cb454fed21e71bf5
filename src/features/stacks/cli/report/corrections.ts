/** Names the key of the Compose file that a failed deployment points to. */
import type { CauseCode } from "../../../../lib/cause-codes.ts";

/** Each takes the path of the service, such as `services.web`. */
const corrections: Partial<Record<CauseCode, (path: string) => string>> = {
  "wrong-port": (path) =>
    `In the Compose file, set the port of the route in ${path}.deploy.labels to the one on which the program listens.`,
  "no-suitable-node": (path) =>
    `In the Compose file, check ${path}.deploy.placement and ${path}.deploy.resources.reservations against the nodes of "shoal node ls".`,
  "pull-failed": (path) =>
    `In the Compose file, check the name and the tag in ${path}.image. For a private image, deploy with --with-registry-auth.`,
  "start-failed": (path) =>
    `In the Compose file, check the command, the entrypoint, the user and the volumes of ${path}.`,
  unhealthy: (path) =>
    `If the program works, correct ${path}.healthcheck in the Compose file. If it starts slowly, raise start_period there.`,
};

/** Returns null if no key is known for the cause. */
export function describeCorrection(
  code: CauseCode | null,
  stack: string | null,
  service: string | null,
): string | null {
  const prefix = `${stack}_`;
  if (code === null || !service?.startsWith(prefix)) return null;
  return corrections[code]?.(`services.${service.slice(prefix.length)}`) ?? null;
}
