/** The version of Shoal. It is stated only in package.json, which the core's build also reads. */
import manifest from "../../package.json" with { type: "json" };

export const shoalVersion: string = manifest.version;
