/** Says how much data and how many repetitions the long tests use. */
import { isLong } from "./command.ts";

/** True if the long tests use less data, as in CI and in a release. */
export const isSampled: boolean = process.env["SHOAL_SAMPLED_TESTS"] === "1";

/** True if tests use their largest amounts of data and repetitions. */
export const isFullSize: boolean = isLong && !isSampled;
