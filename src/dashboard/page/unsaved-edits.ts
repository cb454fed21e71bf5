/** Tracks the edits in the page's editor, so that the page can ask before it discards them. */
import { h } from "preact";
import type { Proposal } from "./dialog.ts";

/** The field that was edited last. A view has at most one editor. */
let field: HTMLTextAreaElement | null = null;

export function trackEdits(event: Event): void {
  field = event.currentTarget as HTMLTextAreaElement;
}

/** Returns the text of the editor if it is on the page and has been changed, or else null. */
export function findUnsavedText(): string | null {
  if (field === null || !field.isConnected) return null;
  // A text area normalizes the line endings of its value.
  return field.value === field.defaultValue.replace(/\r\n?/g, "\n") ? null : field.value;
}

/** Lets the page leave the editor, because the edits were applied or the user has given them up. */
export function releaseEdits(): void {
  field = null;
}

export function proposeDiscard(leave: () => void): Proposal {
  return {
    title: "Discard your edits?",
    prepare: async () => ({
      preview: h("p", null, "The changes in the editor have not been deployed."),
      action: "Discard",
      isDangerous: true,
      async run() {
        releaseEdits();
        leave();
        return [];
      },
    }),
  };
}
