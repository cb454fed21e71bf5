/** Translates the keys of a Compose service that configure its container. */
import {
  type ContainerOptions,
  findOptionProblem,
  formatContainerOptions,
} from "../../../../model/container-options.ts";
import { labelText, shoalLabels } from "../../../../model/labels.ts";
import { findOptionConflict } from "../../../../model/task-options.ts";
import type { ServiceSpecJson } from "../../../../specs/engine-types.ts";
import { omitEmpty } from "../../../../specs/service-values.ts";
import { attempt, type Report } from "../../files/problems.ts";
import type { YamlNode } from "../../files/yaml-node.ts";
import type { ProjectNote } from "../note.ts";
import { listContainerNotes } from "./notes.ts";
import { optionReaders } from "./option-readers.ts";
import { readResources } from "./resources.ts";
import { readRelabeledMounts, readSecurityOptions } from "./security-options.ts";
import { readTmpfs } from "./tmpfs.ts";

export { containerKeys } from "./schema.ts";

export interface ContainerKeyContext {
  readonly report: Report;
  readonly note: (note: ProjectNote) => void;
  /** The project's directory, against which the path of a seccomp profile is resolved. */
  readonly directory: string;
  /** Returns the text of the file at an absolute path. */
  readonly readText: (path: string) => string;
}

/**
 * Adds the container keys of `service` to its spec. What the spec has no field for goes into the
 * label `shoal.container`. Invalid values are reported, and left out.
 */
export function applyContainerKeys(
  spec: ServiceSpecJson,
  service: YamlNode,
  context: ContainerKeyContext,
): ServiceSpecJson {
  const { report } = context;
  const read = <T>(key: string, convert: (node: YamlNode) => T) =>
    attempt(report, service.child(key).keyPath, () => convert(service.child(key)));
  const { Command: command, ...container } = spec.TaskTemplate.ContainerSpec ?? {};
  const security = read("security_opt", () => readSecurityOptions(service, context));
  const tmpfs = read("tmpfs", (node) => readTmpfs(node, container.Mounts ?? []));
  const { resources, softLimitBytes } = readResources(
    spec.TaskTemplate.Resources ?? {},
    service,
    report,
  );
  const options = readOptions(service, report, {
    mem_reservation: softLimitBytes,
    relabel: readRelabeledMounts(service),
    security_opt: security?.options,
    tmpfs: tmpfs?.entries,
  });
  const listUnique = (key: string) => [...new Set(service.child(key).stringList())];
  const result: ServiceSpecJson = {
    ...spec,
    TaskTemplate: {
      ...spec.TaskTemplate,
      Resources: resources,
      ContainerSpec: {
        ...container,
        ...omitEmpty({
          Command: options.entrypoint === undefined ? (command ?? []) : [],
          Groups: listUnique("group_add"),
          DNSConfig: omitEmpty({ ...container.DNSConfig, Options: listUnique("dns_opt") }),
          Mounts: [...(container.Mounts ?? []), ...(tmpfs?.mounts ?? [])],
          Privileges: security?.privileges,
        }),
      },
    },
  };
  const name = service.keyPath.replace(/^services\./, "");
  for (const note of listContainerNotes(result, service, options)) {
    context.note({ ...note, service: name });
  }
  return attempt(report, service.keyPath, () => withLabel(result, service, options)) ?? result;
}

/** `derived` has the options that are only a part of a key, or that several keys can set. */
function readOptions(
  service: YamlNode,
  report: Report,
  derived: { readonly [K in keyof ContainerOptions]?: ContainerOptions[K] | undefined },
): ContainerOptions {
  const entries = Object.entries(optionReaders).flatMap(([key, read]) => {
    const node = service.child(key);
    return node.isSet ? [[key, attempt(report, node.keyPath, () => read(node))] as const] : [];
  });
  return Object.fromEntries(
    [...entries, ...Object.entries(omitEmpty(derived))].filter(([key, value]) => {
      if (value === undefined) return false;
      const problem = findOptionProblem(key as keyof ContainerOptions, value);
      const node = service.child(key);
      if (problem !== null) report({ error: node.invalid(problem), key: node.keyPath });
      return problem === null;
    }),
  );
}

function withLabel(
  spec: ServiceSpecJson,
  service: YamlNode,
  options: ContainerOptions,
): ServiceSpecJson {
  const keys = Object.keys(options);
  if (keys.length === 0) return spec;
  const { ContainerSpec: container, Resources: resources } = spec.TaskTemplate;
  const conflict = findOptionConflict(options, {
    nanoCpus: resources?.Limits?.NanoCPUs ?? 0,
    memoryBytes: resources?.Limits?.MemoryBytes ?? 0,
    hasHostname: Boolean(container?.Hostname),
    mountTargets: (container?.Mounts ?? []).map(({ Target = "" }) => Target),
  });
  if (conflict !== null) throw service.child(conflict[0]).invalid(conflict[1]);
  const { key } = shoalLabels.containerOptions;
  const explicit = labelText(shoalLabels.containerOptions, spec.Labels ?? {});
  if (explicit === undefined) {
    return { ...spec, Labels: { ...spec.Labels, [key]: formatContainerOptions(options) } };
  }
  // An exported stack has the label, and a memory reservation that implies one of its options.
  if (keys.every((name) => name !== "relabel" && !service.child(name).isSet)) return spec;
  throw service
    .child("deploy")
    .child("labels")
    .invalid(
      `: the label ${key} cannot be combined with ${keys.join(", ")}; write its options as keys of the service`,
    );
}
