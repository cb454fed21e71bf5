/** What a view shows in place of an empty list. */
import { type ComponentChild, h } from "preact";

/** The parts of `text` between backticks are shown as commands. */
export function emptyState(text: string): ComponentChild {
  const parts = text.split("`").map((part, index) => (index % 2 ? h("code", null, part) : part));
  return h("p", { class: "empty placeholder" }, parts);
}
