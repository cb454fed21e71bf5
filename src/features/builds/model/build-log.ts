/** The record of a build, which the manager that served its client keeps outside Raft. */

/** @limit Builds: Output that is kept of one build, in characters. The end is kept. */
export const outputLengthMax = 32_768;
/** @limit Builds: Builds of one stack whose output a manager keeps. The oldest is removed. */
export const stackBuildLogsMax = 30;
/** @limit Builds: Builds of all stacks whose output a manager keeps. The oldest is removed. */
export const buildLogsMax = 500;

export interface BuildJson {
  readonly ID: string;
  /** The name of the image. */
  readonly Name: string;
  readonly StartedAt: string;
  /** A build is `interrupted` if its manager could not record its end. */
  readonly State: "running" | "succeeded" | "failed" | "interrupted";
  /** Null unless the build has succeeded. */
  readonly ImageID: string | null;
  /** Absent in a list. It ends with the error of a failed build. */
  readonly Output?: string;
  /** True if the beginning of the output was dropped. */
  readonly IsTruncated: boolean;
}

export interface BuildListJson {
  /** Newest first. */
  readonly Builds: readonly BuildJson[];
  /** Names the managers whose builds are missing. */
  readonly Warnings: readonly string[];
}

export function isImageOf({ ImageID }: BuildJson, reference: string): boolean {
  return ImageID !== null && reference.endsWith(`@${ImageID}`);
}
