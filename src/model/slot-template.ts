/** Templates that give each slot a name of its own, for the volumes and host names of a project. */

export interface SlotNames {
  /** A slot's name is this text, a hyphen and its number. */
  readonly base: string;
  /** The slots that keep the name which they had before, because their data depends on it. */
  readonly inherited: ReadonlyMap<number, string>;
}

/**
 * @limit Stacks and revisions: Replicas of a service that keep their anonymous volumes and host names when a project of release 0.3 first changes.
 *
 * The template must stay below `hostnameTemplateLengthMax`.
 */
export const inheritedSlotsMax = 8;

const slotField = "{{.Task.Slot}}";
const branch = /\{\{(?:else )?if eq \.Task\.Slot "(\d+)"\}\}([0-9a-f]+)/g;
const ending = /(?:^|\{\{else\}\})([\w.-]+)-\{\{\.Task\.Slot\}\}(?:\{\{end\}\})?$/;

export function formatSlotTemplate({ base, inherited }: SlotNames): string {
  const branches = [...inherited].map(([slot, name]) => `if eq .Task.Slot "${slot}"}}${name}`);
  const own = `${base}-${slotField}`;
  return branches.length === 0 ? own : `{{${branches.join("{{else ")}{{else}}${own}{{end}}`;
}

/** Returns null unless the text is exactly a result of `formatSlotTemplate`. */
export function parseSlotTemplate(text: string): SlotNames | null {
  const base = ending.exec(text)?.[1];
  if (base === undefined) return null;
  const slots = [...text.matchAll(branch)].map(
    ([, slot, name = ""]) => [Number(slot), name] as const,
  );
  const names = { base, inherited: new Map(slots) };
  return formatSlotTemplate(names) === text ? names : null;
}
