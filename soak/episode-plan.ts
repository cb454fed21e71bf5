/** Decides which kind of episode a seed gets. */
import type { Theme } from "./edits.ts";
import type { EpisodeOptions } from "./episode.ts";

/** One in this many episodes ends with a disaster. It shares no divisor with the number of disasters. */
const disasterInterval = 5;
const stepsBeforeDisaster = 4;
/** Without a focus, one in this many episodes has the theme `edits`. None of them is due for a disaster. */
const editsInterval = 10;

export interface Wishes {
  readonly focus?: Theme | undefined;
  readonly disasters?: boolean | undefined;
  /** False if the nodes cannot run the theme `edits`. */
  readonly canEdit: boolean;
}

type Limits = Extract<EpisodeOptions["steps"], { countMax: number }>;

/** `limits` has the limits for drawing steps, for the theme `edits` and for all others. */
export function planEpisode(
  seed: number,
  { focus: wanted, disasters = false, canEdit }: Wishes,
  limits: { readonly edits: Limits; readonly others: Limits },
): EpisodeOptions {
  const isDue = seed % editsInterval === editsInterval - 1 && !disasters && canEdit;
  const focus = wanted ?? (isDue ? "edits" : undefined);
  const steps = focus === "edits" ? limits.edits : limits.others;
  return {
    seed,
    focus,
    steps: disasters ? { ...steps, countMax: stepsBeforeDisaster } : steps,
    hasDisaster:
      disasters ||
      focus === "swarm-backups" ||
      (seed % disasterInterval === 0 && focus !== "edits"),
  };
}
