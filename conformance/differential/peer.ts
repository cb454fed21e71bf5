/** What the tester assumes about the release of dockerd that it compares with. */
import { getDockerd } from "../../cluster-tests/lib/dockerd.ts";
import { apiVersion } from "../../src/api/version.ts";

/** The release that decides which behavior is correct. */
export const referenceMajor = 29;
/** The API version of dockerd 20.10, the oldest release that the tester supports. */
const oldestApiVersion = "1.41";

/** Returns an API version that both engines serve. With the reference release, it is Shoal's newest. */
export function getSharedApiVersion(): string {
  return getDockerd().major >= referenceMajor ? apiVersion : oldestApiVersion;
}
