/** Joins followed tags to the control plane: the check of their label, and their warnings. */
import { failure } from "../../../lib/errors.ts";
import type { ControlFeature } from "../../../manager/hooks.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { readFollowedTag, splitImage } from "./followers.ts";

/** The number of failed lookups in a row from which `docker info` warns. */
const failuresMin = 3;

export const followedTagsFeature: ControlFeature = {
  name: "followed-tags",
  admission: { checkService: (_view, spec) => requireTag(spec) },
  verdicts: { warnAboutSpec },
};

function isFollower({ labels }: ServiceSpec): boolean {
  return readLabel(shoalLabels.pullPolicy, labels) !== null;
}

function requireTag(spec: ServiceSpec): void {
  const { image } = spec.task.container;
  if (!isFollower(spec) || splitImage(image) !== null) return;
  throw failure(
    "invalid",
    `service ${spec.name} cannot have ${shoalLabels.pullPolicy.key}: its image ${image} has no tag to follow; name the image as NAME:TAG, or remove the label`,
  );
}

function warnAboutSpec(spec: ServiceSpec, view: View): readonly string[] {
  if (!isFollower(spec)) return [];
  const [service] = view.table("services").by("name", spec.name.toLowerCase());
  const image = splitImage(spec.task.container.image);
  const record = service && readFollowedTag(service);
  if (record === undefined || record.tag !== image?.tag) return [];
  const { tag, digest, rejected, failure: problem } = record;
  if (problem !== null && problem.count >= failuresMin) {
    const since = new Date(problem.since).toISOString();
    return [`following the tag ${tag} has failed since ${since}: ${problem.message}`];
  }
  if (digest === null || digest === image.digest || !rejected.includes(digest)) return [];
  return [
    `the tag ${tag} names ${digest}, which has failed or was rolled back; the service waits for another digest, unless you deploy this one yourself`,
  ];
}
