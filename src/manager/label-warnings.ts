/**
 * Warns about labels on swarm objects that have no effect, or that take effect only after the
 * managers are upgraded.
 */
import { usedLabels } from "../model/label-effects.ts";
import { labelWarnings } from "../model/label-warnings.ts";
import type { LabelTarget } from "../model/labels.ts";
import type { ServiceSpec } from "../model/service.ts";
import type { Labels } from "../model/stored.ts";
import type { View } from "../store/types.ts";
import { managerBelowLevel } from "./common/feature-levels.ts";
import { hooksOf } from "./hooks.ts";

/** The maximum number of label warnings in `docker info`. */
const infoWarningsMax = 20;

/** Returns the warnings for the response to a service create or update. */
export function serviceLabelWarnings(view: View, spec: ServiceSpec): string[] {
  const { labels, mounts } = spec.task.container;
  const volumeLabels = Object.assign({}, ...mounts.map(({ volume }) => volume?.labels));
  return [
    ...targetWarnings(view, "service", spec.labels),
    ...hooksOf(view, "verdicts").flatMap((hooks) => hooks.warnAboutSpec?.(spec, view) ?? []),
    ...labelWarnings("container", labels),
    ...labelWarnings("volume", volumeLabels),
  ];
}

/**
 * Returns the warnings for `docker info`. The API has no field for warnings about nodes, secrets,
 * configs or the swarm, and the Docker CLI does not print those about networks.
 */
export function swarmLabelWarnings(view: View): string[] {
  return formatWarnings(objectWarnings(view));
}

/** Returns the warnings for the `docker info` of a user, who sees only some services. */
export function ownLabelWarnings(view: View, isOwn: (labels: Labels) => boolean): string[] {
  const specs = [...view.table("services").all()].map(({ spec }) => spec);
  return formatWarnings(
    specs
      .filter(({ labels }) => isOwn(labels))
      .map((spec) => [spec.name, serviceLabelWarnings(view, spec)]),
  );
}

function formatWarnings(objects: Iterable<readonly [name: string, warnings: string[]]>): string[] {
  const lines: string[] = [];
  for (const [name, warnings] of objects) {
    for (const warning of warnings) {
      if (lines.length === infoWarningsMax) {
        return [...lines, "WARNING: more shoal.* labels have no effect"];
      }
      lines.push(`WARNING: ${name}: ${warning}`);
    }
  }
  return lines;
}

function* objectWarnings(view: View): Generator<readonly [name: string, warnings: string[]]> {
  for (const { spec } of view.table("clusters").all()) {
    yield ["swarm", targetWarnings(view, "swarm", spec.labels)];
  }
  for (const { id, spec, description } of view.table("nodes").all()) {
    yield [description?.hostname ?? id, targetWarnings(view, "node", spec.labels)];
  }
  for (const { spec, removed } of view.table("networks").all()) {
    if (!removed) yield [spec.name, targetWarnings(view, "network", spec.labels)];
  }
  for (const noun of ["secret", "config"] as const) {
    for (const { spec, contentOf } of view.table(`${noun}s`).all()) {
      if (contentOf === undefined) yield [spec.name, targetWarnings(view, noun, spec.labels)];
    }
  }
  for (const service of view.table("services").all()) {
    const { spec } = service;
    yield [
      spec.name,
      [
        ...serviceLabelWarnings(view, spec),
        ...hooksOf(view, "verdicts").flatMap(
          (hooks) => hooks.warnAboutService?.(service, view) ?? [],
        ),
      ],
    ];
  }
}

function targetWarnings(view: View, target: LabelTarget, labels: Labels): string[] {
  const warnings = labelWarnings(target, labels);
  for (const { key, managerLevel } of usedLabels(target, labels)) {
    const outdatedManager = managerBelowLevel(view, managerLevel)?.description?.hostname;
    if (outdatedManager === undefined) continue;
    warnings.push(
      `${target} label "${key}" has no effect while manager ${outdatedManager} is the leader, because it runs an earlier release; upgrade it`,
    );
  }
  return warnings;
}
