/** A daemon's part of the build backend, for tests without nodes. */
import type { Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type { BuildHost } from "../backend/source-images.ts";

export function createUnreachableHost(clock: Clock): BuildHost {
  const fail = () => Promise.reject(failure("unavailable", "no node is reachable"));
  return {
    ownId: () => "",
    connect: fail,
    listRegistryHosts: () => [],
    findImage: fail,
    pullImage: fail,
    buildLogs: { record: (_stack, _name, run) => run(() => {}) },
    clock,
    log: silentLog,
  };
}
