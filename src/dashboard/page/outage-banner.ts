/** The banner that explains why the page's data is not current. */
import { type ComponentChild, h } from "preact";
import { formatAge } from "./format.ts";
import type { Outage } from "./overview.ts";
import { richText } from "./rich-text.ts";

/**
 * `outage` is null if the manager does not respond at all. `currentAt` is the last time at which the
 * data was current, or null if the page has no data.
 */
export function outageBanner(outage: Outage | null, currentAt: number | null): ComponentChild {
  const age = currentAt !== null && ` The data below is ${formatAge(currentAt)} old.`;
  const banner = (title: string, details: ComponentChild) =>
    h("p", { class: "banner", role: "alert" }, [h("b", null, title), age, " ", details]);
  if (outage === null) {
    return banner(
      "This manager is not responding.",
      "The dashboard will switch to another manager as soon as one is reachable.",
    );
  }
  if (!outage.hasNoLeader)
    return banner("The cluster state cannot be read.", richText(outage.message));
  const names = outage.silentManagers.map(({ name }) => name).join(", ");
  return banner("This manager has no quorum.", [
    names !== "" && `These managers do not respond: ${names}. `,
    "Running tasks continue, but nothing can be changed here. Start the managers again, or run ",
    h("code", null, "shoal swarm recover"),
    " if they are lost.",
  ]);
}
