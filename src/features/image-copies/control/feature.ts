/** Joins the copies of images to the control plane. leader/keeper.ts makes them. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { ImageCopySessions } from "./sessions.ts";
import { warnAboutOnlyCopies, warnAboutShortages } from "./warnings.ts";

export const imageCopiesFeature: ControlFeature = {
  name: "image-copies",
  sessionParts: [ImageCopySessions],
  verdicts: { warnAboutSwarm: warnAboutShortages, warnAboutNodeRemoval: warnAboutOnlyCopies },
};
