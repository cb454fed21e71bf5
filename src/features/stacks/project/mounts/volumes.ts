/** Translates the mounts of named and anonymous volumes. */
import { posix } from "node:path";
import { isBuiltFolder } from "../../../../model/built-folders.ts";
import { externalName } from "../../files/stack.ts";
import type { Dict } from "../../files/yaml-node.ts";
import { nameAfterPath } from "../../model/path-names.ts";
import { type DeclaredMount, getBoundDevice, getDefinition, restate } from "./declared-mounts.ts";
import { pathBelow } from "./paths.ts";
import {
  countReplicas,
  getService,
  isGlobal,
  staysWithHostPaths,
  type TranslatedMount,
  type Translation,
} from "./translation.ts";

export function translateNamedVolume(
  mount: DeclaredMount,
  translation: Translation,
): TranslatedMount {
  const { service, source, target } = mount;
  const definition = getDefinition(translation, source);
  const external = externalName(definition, source);
  const name = external ?? (definition.child("name").text() || `${translation.name}_${source}`);
  const path = getBoundDevice(definition);
  const isTied = path !== null && staysWithHostPaths(translation, service);
  const details =
    external !== null
      ? `, which is external; unless it is managed or remote, each node has its own, so create it with --label shoal.volume=follow`
      : path !== null
        ? `, which binds the node's own ${path}${isTied ? "; each task stays on the node where it first runs" : ""}`
        : "";
  return {
    service,
    value: restate(mount),
    ...(isTied && { hostPath: { path: posix.resolve(path), isWritten: !mount.isReadOnly } }),
    note: { kind: "mount", message: `${target} is volume ${name}${details}` },
  };
}

export function translateAnonymousVolume(
  mount: DeclaredMount,
  translation: Translation,
): TranslatedMount {
  const { service, owner, target, node } = mount;
  const { mounts, name, volumes } = translation;
  // Services that inherit the volume, and release steps, share that of the first replica.
  const isShared =
    mounts.some((other) => other.node === node && other.service !== owner) ||
    (getService(translation, owner).child("pre_start").isSet &&
      countReplicas(translation, owner) <= 1);
  const masksProject =
    isBuiltFolder(target) &&
    mounts.some(
      (other) =>
        other.service === owner && other.kind === "project" && pathBelow(other.target, target),
    );
  if (masksProject || isGlobal(translation, service)) {
    const options = node.child("volume");
    const volume = {
      ...(options.value as Dict | undefined),
      labels: options.child("labels").map(),
    };
    const message = `${target} is a new volume for each task, with the files of the image${masksProject ? "" : "; name the volume to keep its data"}`;
    return {
      service,
      value: restate(mount, options.isSet ? { volume } : {}),
      note: { kind: masksProject ? "mount" : "warning", message },
    };
  }
  const key = nameAfterPath("anonymous", `${owner}${target}`);
  volumes.set(key, { name: `${name}_${key}-${isShared ? "1" : "{{.Task.Slot}}"}` });
  const message = `${target} is volume ${name}_${key}-${isShared ? "1" : "SLOT"}`;
  return { service, value: restate(mount, { source: key }), note: { kind: "mount", message } };
}
