/** A text area for a file. It numbers the lines, and the page asks before it discards its edits. */
import { Component, type ComponentChild, createRef, h } from "preact";
import { trackEdits } from "./unsaved-edits.ts";

interface Props {
  readonly name: string;
  readonly label: string;
  readonly text: string;
  readonly rows: number;
  readonly placeholder?: string;
}
interface State {
  lineCount: number;
}

export class Editor extends Component<Props, State> {
  override state: State = { lineCount: countLines(this.props.text) };
  readonly #numbers = createRef<HTMLPreElement>();

  override render({ label, text, ...attributes }: Props, { lineCount }: State): ComponentChild {
    const numbers = Array.from({ length: lineCount }, (_, index) => index + 1).join("\n");
    return h("div", { class: "editor" }, [
      h("div", { "aria-hidden": true }, h("pre", { ref: this.#numbers }, numbers)),
      h("textarea", {
        ...attributes,
        "aria-label": label,
        wrap: "off",
        spellcheck: false,
        defaultValue: text,
        onInput: (event: Event) => {
          trackEdits(event);
          this.setState({ lineCount: countLines((event.target as HTMLTextAreaElement).value) });
        },
        onScroll: ({ target }: Event) => {
          const offset = `0 ${-(target as HTMLElement).scrollTop}px`;
          this.#numbers.current?.style.setProperty("translate", offset);
        },
      }),
    ]);
  }
}

function countLines(text: string): number {
  return text.split("\n").length;
}
