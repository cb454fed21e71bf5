/**
 * Regression seeds, each with the problem that it found. They reproduce the same runs only while
 * the simulator's use of randomness is unchanged.
 */

export interface RegressionSeed {
  readonly seed: number;
  readonly description: string;
}

export const corpus: readonly RegressionSeed[] = [
  {
    seed: 20409,
    description:
      "a checker false positive: an earlier version won and lost leadership while compacting on a slow disk, before its first Ready as leader",
  },
  {
    seed: 30136,
    description:
      "a checker false positive: an earlier version that demoted itself to learner still used the previous membership while saving the commit of that change",
  },
];
