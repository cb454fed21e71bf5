/** The links between the sections of one object's page. */
import { type ComponentChild, h } from "preact";

/** The first label links to `base` itself. Each other label links to its name in lowercase, with hyphens. */
export function sectionTabs(
  base: string,
  labels: readonly string[],
  section: string,
): ComponentChild {
  const links = labels.map((label, index) => {
    const name = index === 0 ? "" : label.toLowerCase().replaceAll(" ", "-");
    const href = name === "" ? base : `${base}/${name}`;
    return h("a", { href, "aria-current": name === section ? "page" : undefined }, label);
  });
  return h("nav", { class: "tabs", "aria-label": "Sections" }, links);
}
