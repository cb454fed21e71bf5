/** Reads what an upgrade decides on, through routes that every supported release has or may lack. */
import type { Cli } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import { ignoreStatus, limitRequest } from "../../../cli/polling.ts";
import type { NodeJson, ServiceJson, SwarmJson, TaskJson } from "../../../specs/engine-types.ts";
import type { ManagedVolumeJson } from "../../volumes/model/volume-types.ts";
import { type RebootStatusJson, rebootsApiPath } from "../model/status.ts";
import { hasShortLease, type SwarmSurvey } from "./upgrade-plan.ts";

export function listNodes(cli: Cli): Promise<readonly NodeJson[]> {
  return cli.engine().json("GET", "/nodes", { signal: limitRequest(cli) });
}

export function listServices(cli: Cli): Promise<readonly ServiceJson[]> {
  const query = { status: "true" };
  return cli.engine().json("GET", "/services", { query, signal: limitRequest(cli) });
}

export async function surveySwarm(cli: Cli): Promise<SwarmSurvey> {
  const engine = cli.engine();
  const readOptional = <T>(path: string) =>
    engine.unversionedJson<T>("GET", path, { signal: limitRequest(cli) }).catch(ignoreStatus(404));
  const nodes = await listNodes(cli);
  const services = await listServices(cli);
  const swarm = await engine.json<SwarmJson>("GET", "/swarm", { signal: limitRequest(cli) });
  const leased = services.filter(hasShortLease).map(({ ID }) => [ID, true as const]);
  const filters = filterQuery({
    service: Object.fromEntries(leased),
    "desired-state": { running: true },
  });
  const leasedTasks =
    leased.length === 0
      ? []
      : await engine.json<TaskJson[]>("GET", "/tasks", {
          query: { filters },
          signal: limitRequest(cli),
        });
  return {
    nodes,
    services,
    leasedTasks,
    hasAutolock: swarm.Spec.EncryptionConfig.AutoLockManagers === true,
    volumes: (await readOptional<ManagedVolumeJson[]>("/shoal/v1/volumes")) ?? [],
    reboot: (await readOptional<RebootStatusJson>(rebootsApiPath))?.Current ?? null,
  };
}
