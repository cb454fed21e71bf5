/** Decides which volumes are managed, and keeps the services that share data on one node. */
import { labelText, shoalLabels } from "../../../../model/labels.ts";
import { isPerSlot } from "../../../../model/task-volumes.ts";
import { type Dict, YamlNode } from "../../files/yaml-node.ts";
import { nameAfterPath } from "../../model/path-names.ts";
import { listSome, pathBelow } from "./paths.ts";
import {
  countReplicas,
  getService,
  isGlobal,
  type TranslatedMount,
  type Translation,
} from "./translation.ts";

/** No other mount contains this directory, so its mount points touch no data. */
const anchorDirectory = "/.shoal";

/**
 * Returns the mounts of empty volumes that keep the users of a written host path on one node.
 * Affinity cannot do this, because it needs a running task of the other service.
 */
export function anchorSharedPaths(
  mounts: readonly TranslatedMount[],
  translation: Translation,
): readonly TranslatedMount[] {
  const tied = mounts.flatMap(({ service, hostPath }) =>
    hostPath ? { service, ...hostPath } : [],
  );
  const written = new Set(tied.flatMap(({ path, isWritten }) => (isWritten ? path : [])));
  return [...written].flatMap((path) => {
    const users = tied.filter((other) => isSameData(path, other.path));
    const services = [...new Set(users.map(({ service }) => service))];
    // Services that users place themselves may have the path on a shared file system.
    const hasRules = (service: string) =>
      getService(translation, service).child("deploy").child("placement").isSet;
    const hasReplicas = (service: string) => countReplicas(translation, service) > 1;
    if (services.every(hasRules) || isPerSlot(path)) return [];
    if (services.length === 1 && !services.some(hasReplicas)) return [];
    const key = nameAfterPath("host", path.slice(1));
    translation.volumes.set(key, null);
    const target = `${anchorDirectory}/${key}`;
    const message = `the tasks of ${listSome(services)} run on one node, because they share ${path}; the empty volume ${translation.name}_${key} records that node`;
    translation.notes.push({ kind: "mount", service: null, message });
    const value = {
      type: "volume",
      source: key,
      target,
      read_only: true,
      volume: { nocopy: true },
    };
    return services.map((service) => ({ service, value }));
  });
}

/** A monitor that mounts / or /var shares no data with the services below it. */
function isSameData(written: string, other: string): boolean {
  const contains = (parent: string, path: string) =>
    parent.lastIndexOf("/") > 0 && pathBelow(parent, path) !== null;
  return written === other || contains(written, other) || contains(other, written);
}

export function getVolumeKey({ value }: TranslatedMount): string | null {
  return (value?.["type"] === "volume" && (value["source"] as string)) || null;
}

/** Labels the volumes that can be managed. Returns the end of the notes on each volume, by its key. */
export function settleVolumes(
  mounts: readonly TranslatedMount[],
  translation: Translation,
): ReadonlyMap<string, { readonly text: string; readonly isWarning: boolean }> {
  const users = new Map<string, Set<string>>();
  const mountLabels = new Map<string, Record<string, string>>();
  for (const mount of mounts) {
    const key = getVolumeKey(mount);
    if (key === null) continue;
    users.set(key, (users.get(key) ?? new Set()).add(mount.service));
    const labels = new YamlNode(mount.value, "").child("volume").child("labels").map();
    mountLabels.set(key, { ...mountLabels.get(key), ...labels });
  }
  const getDefinition = (key: string) =>
    new YamlNode(translation.volumes.get(key), `volumes.${key}`);
  const hasGlobalUser = (services: ReadonlySet<string>) =>
    [...services].some((service) => isGlobal(translation, service));
  const managed = [...users].filter(
    ([key, services]) => isPlain(getDefinition(key)) && !hasGlobalUser(services),
  );
  const tied = findTiedServices(
    mounts,
    managed.map(([, services]) => services),
  );
  const settle = (key: string, services: ReadonlySet<string>) => {
    const definition = getDefinition(key);
    if (definition.child("external").value) return { text: "", isWarning: false };
    if (!isPlain(definition)) {
      const isPrivate = definition.child("driver_opts").child("type").text() === "tmpfs";
      const text = isPrivate
        ? "; each node has its own, in memory"
        : "; Shoal does not move its data";
      return { text, isWarning: isPrivate && services.size > 1 };
    }
    if (hasGlobalUser(services)) {
      return {
        text: "; each node has its own, because a global service mounts it",
        isWarning: services.size > 1,
      };
    }
    const labels = definition.child("labels").map();
    const isTied = [...services].some((service) => tied.has(service));
    const declared = labelText(shoalLabels.volume, { ...labels, ...mountLabels.get(key) });
    const mode = declared ?? (isTied ? "pinned" : "follow");
    translation.volumes.set(key, {
      ...(definition.value as Dict | null),
      labels: { ...labels, [shoalLabels.volume.key]: mode },
    });
    const movement = mode === "follow" ? "moves with its tasks" : "stays on its node";
    const cause = !isTied
      ? ""
      : mode === "follow"
        ? ", but the paths of the node do not; set shoal.volume=pinned"
        : " with the node's own paths";
    const company = services.size > 1 ? `, and ${listSome([...services])} run together` : "";
    return {
      text: `; the volume ${movement}${cause}${company}`,
      isWarning: isTied && mode === "follow",
    };
  };
  return new Map([...users].map(([key, services]) => [key, settle(key, services)]));
}

/** Returns true for a directory in the data root whose name is the same for all tasks of a slot. */
function isPlain(definition: YamlNode): boolean {
  return (
    !definition.child("external").value &&
    ["", "local"].includes(definition.child("driver").text()) &&
    definition.child("driver_opts").entries().length === 0 &&
    !/\{\{.*\.(Node|Task\.(ID|Name))\b/.test(definition.child("name").text())
  );
}

/** Returns the services that mount a host path, and those that volumes link to them. */
function findTiedServices(
  mounts: readonly TranslatedMount[],
  groups: readonly ReadonlySet<string>[],
): ReadonlySet<string> {
  const tied = new Set(mounts.flatMap(({ service, hostPath }) => (hostPath ? service : [])));
  for (const service of tied) {
    for (const group of groups) if (group.has(service)) for (const other of group) tied.add(other);
  }
  return tied;
}

/**
 * Returns the constraints of the services that managed volumes link to a service, including its own.
 * Without them, the first task could take the volumes to a node on which the others cannot run.
 */
export function listSharedConstraints(
  service: string,
  mounts: readonly TranslatedMount[],
  translation: Translation,
): readonly string[] {
  const links = mounts.flatMap((mount) => {
    const key = getVolumeKey(mount);
    const labels = new YamlNode(translation.volumes.get(key ?? ""), "").child("labels").map();
    return labelText(shoalLabels.volume, labels) === undefined ? [] : { key, user: mount.service };
  });
  const linked = new Set([service]);
  for (const member of linked) {
    const keys = new Set(links.flatMap(({ key, user }) => (user === member ? key : [])));
    for (const { key, user } of links) if (keys.has(key)) linked.add(user);
  }
  const constraints = [...linked].flatMap((member) =>
    getService(translation, member)
      .child("deploy")
      .child("placement")
      .child("constraints")
      .stringList(),
  );
  return [...new Set(constraints)];
}
