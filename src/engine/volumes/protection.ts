/** Decides which unused volumes a prune or an unforced `docker volume rm` must leave alone. */
import { failure } from "../../lib/errors.ts";
import type { Volume } from "../../model/volume.ts";
import { hasManagedLabel } from "../../model/volume-declarations.ts";

/**
 * A managed volume may be unused only because its service is stopped. Its labels still protect it
 * after its node has left the swarm, or the swarm was restored from a backup that does not know it.
 */
function hasPrunableKind({ copyId, labels, keptFrom }: Volume): boolean {
  if (typeof copyId === "string" || keptFrom !== undefined) return false;
  return copyId === undefined || !hasManagedLabel(labels);
}

export class VolumeProtection {
  #serviceNames: ReadonlyMap<string, string> = new Map();
  #sleepingServiceNames: ReadonlyMap<string, string> = new Map();

  /** Sets the names of the services that declare this node's managed volumes, by copy ID. */
  setServices(serviceNames: ReadonlyMap<string, string>): void {
    this.#serviceNames = serviceNames;
  }

  /** Sets the names of the services that wake with this node's volumes, by volume name. */
  setSleepingServices(serviceNames: ReadonlyMap<string, string>): void {
    this.#sleepingServiceNames = serviceNames;
  }

  isPrunable(volume: Volume): boolean {
    return hasPrunableKind(volume) && !this.#sleepingServiceNames.has(volume.name);
  }

  async refuseRemoval(volume: Volume, hasOwnData: () => Promise<boolean>): Promise<void> {
    const { name, copyId, keptFrom } = volume;
    const force = `"docker volume rm --force ${name}"`;
    if (keptFrom !== undefined) {
      throw failure(
        "conflict",
        `remove ${name}: it is the former data of volume ${keptFrom.name}, and may have writes that no other copy has; to delete them, run ${force}`,
      );
    }
    // The old copy of a managed volume is not the one with which its service wakes.
    const service =
      typeof copyId === "string"
        ? this.#serviceNames.get(copyId)
        : this.#sleepingServiceNames.get(name);
    if (service === undefined) {
      if (hasPrunableKind(volume) || !(await hasOwnData())) return;
      throw failure(
        "conflict",
        `remove ${name}: it is a managed volume, and has data; to delete the data, run ${force}`,
      );
    }
    throw failure(
      "conflict",
      `remove ${name}: volume is in use by service ${service}, which would lose its data; remove the service first, or run ${force}`,
    );
  }
}
