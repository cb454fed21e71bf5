/** Finds the settings with which a database server would look elsewhere for its files, on the same mounts. */

import type { Steps } from "../../../../lib/steps.ts";
import { findDatabase } from "../../../../manager/common/databases.ts";
import type { Service } from "../../../../model/service.ts";
import type { ContainerSpec } from "../../../../model/task.ts";
import { isGeneratedHostname } from "../../../../model/task-hostname.ts";
import type { LossJson } from "../../model/loss.ts";
import {
  advise,
  createLoss,
  getSource,
  getTarget,
  holdsData,
  identify,
  type StackChange,
} from "./change.ts";

/** The variables and options that name the data directory of a server. */
const directorySetting =
  /^(PGDATA|\w+_DATA_?DIR|RABBITMQ_MNESIA_(BASE|DIR)|--(datadir|data-dir|dbpath|dir)|-D)$/;

export function* findMovedDatabases(change: StackChange): Steps<readonly LossJson[]> {
  const losses: LossJson[] = [];
  for (const { before, successors } of change.services) {
    for (const mount of before.spec.task.container.mounts.filter(holdsData)) {
      const volume = getSource(before, mount);
      const database = findDatabase(volume, change.view);
      const keepsMount = (service: Service) =>
        service.spec.task.container.mounts.some(
          (one) =>
            identify(service, one) === identify(before, mount) &&
            getTarget(one) === getTarget(mount),
        );
      const after = database === null ? undefined : successors.find(keepsMount);
      if (after === undefined) continue;
      const [old, next] = [before.spec.task.container, after.spec.task.container];
      const setting =
        findChangedDirectory(old, next, getTarget(mount)) ??
        (database === "RabbitMQ" ? findChangedNodeName(old, next) : null);
      if (setting === null) continue;
      const message = `${setting} changes, so ${database} may start empty instead of using its files in volume ${volume}, which are kept`;
      const advice = advise(change, before, `to keep using that data, leave ${setting} as it was`);
      losses.push(createLoss("data", after.spec.name, `${volume}:${setting}`, message, advice));
    }
    yield;
  }
  return losses;
}

/** A setting that is absent is taken to name the mount itself, as the defaults of most images do. */
function findChangedDirectory(
  old: ContainerSpec,
  next: ContainerSpec,
  target: string,
): string | null {
  const [before, after] = [readDirectories(old), readDirectories(next)];
  for (const name of new Set([...before.keys(), ...after.keys()])) {
    const [from, to] = [before.get(name) ?? target, after.get(name) ?? target];
    if (from !== to && `${from}/`.startsWith(`${target}/`)) return name;
  }
  return null;
}

function readDirectories({ env, command, args }: ContainerSpec): ReadonlyMap<string, string> {
  const words = [...command, ...args];
  const settings = [
    ...env,
    ...words.map((word, index) => (word.includes("=") ? word : `${word}=${words[index + 1]}`)),
  ];
  return new Map(
    settings.flatMap((setting) => {
      const [, name = "", path = ""] = /^([^=]+)=(\/.*)$/.exec(setting) ?? [];
      return directorySetting.test(name) ? [[name, path.replace(/\/$/, "")] as const] : [];
    }),
  );
}

/** RabbitMQ names its directory after its node. A generated host name continues the earlier one. */
function findChangedNodeName(old: ContainerSpec, next: ContainerSpec): string | null {
  const variable = "RABBITMQ_NODENAME";
  const [before, after] = [old, next].map(({ env }) =>
    env.findLast((entry) => entry.startsWith(`${variable}=`)),
  );
  if (before !== after) return variable;
  const isChosen = ({ hostname }: ContainerSpec) => !!hostname && !isGeneratedHostname(hostname);
  const isRenamed = old.hostname !== next.hostname && (isChosen(old) || isChosen(next));
  return isRenamed && !before?.includes("@") ? "hostname" : null;
}
