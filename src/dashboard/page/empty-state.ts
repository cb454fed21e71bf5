/** What a view shows in place of an empty list. */
import { type ComponentChild, h } from "preact";
import { richText } from "./rich-text.ts";

/** The parts of `text` between backticks are shown as commands. */
export function emptyState(text: string): ComponentChild {
  return h("p", { class: "empty placeholder" }, richText(text));
}
