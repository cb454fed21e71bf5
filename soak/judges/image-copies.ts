/** Judges the copies of images by what the managers' stores hold. No registry responds in the soak. */
import type { Operator } from "../operator.ts";
import { recoveryMs } from "../promises.ts";
import type { SwarmState } from "../state.ts";

/** Returns the images that running tasks have by digest. The copy of a bare tag has another name. */
export function listPinnedImages(state: SwarmState): readonly string[] {
  const running = state.services.filter((service) => state.runningTasks(service).length > 0);
  const images = running.flatMap(({ Spec: { TaskTemplate } }) => [
    TaskTemplate.ContainerSpec.Image,
    ...(TaskTemplate.ContainerSpec.Mounts ?? []).flatMap(({ Type, Source }) =>
      Type === "image" ? (Source ?? []) : [],
    ),
  ]);
  return [...new Set(images)].filter((image) => image.includes("@"));
}

export async function findUncopiedImage(
  images: readonly string[],
  managers: readonly string[],
  has: (node: string, image: string) => Promise<boolean>,
): Promise<string | null> {
  for (const image of images) {
    const holders: string[] = [];
    for (const node of managers) if (await has(node, image)) holders.push(node);
    if (holders.length < Math.min(2, managers.length))
      return `${image} is on these managers: ${holders.join(", ") || "none"}`;
  }
  return null;
}

/** All nodes must be healthy. */
export async function checkImageCopies(operator: Operator): Promise<void> {
  const { site } = operator;
  if (!site.hasImages || site.isEarlierBuild) return;
  const has = (node: string, image: string) =>
    site.get(node, `/images/${image}/json`).then(
      () => true,
      () => false,
    );
  const find = (state: SwarmState) =>
    findUncopiedImage(listPinnedImages(state), site.managers, has);
  await operator.expect("image-copies", "an image lacks its second copy", find, recoveryMs);
}
