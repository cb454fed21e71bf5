/** The fields and forms that several views share. */
import { Component, type ComponentChild, createRef, h } from "preact";

export function field(label: string, input: ComponentChild): ComponentChild {
  return h("label", null, [h("span", null, label), input]);
}

/** Renders a drop-down list that keeps the user's choice when the page is rendered again. */
export function selectInput(
  name: string,
  options: Iterable<readonly [value: string, text: string]>,
  selected = "",
): ComponentChild {
  const render = ([value, text]: readonly [string, string]) =>
    h("option", { key: value, value, defaultSelected: value === selected } as never, text);
  return h("select", { name }, [...options].map(render));
}

/** Returns a handler that passes the trimmed values of a form to `submit`. */
export function onSubmit(
  submit: (values: Readonly<Record<string, string>>, form: HTMLFormElement) => void,
): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const entries = [...new FormData(form)].map(([name, value]) => [name, String(value).trim()]);
    submit(Object.fromEntries(entries), form);
  };
}

/** Splits a list that is separated by commas or white space. */
export function splitList(text = ""): string[] {
  return text.split(/[\s,]+/).filter((item) => item !== "");
}

/** Returns a link to `base` with the parameters that are not empty. */
export function linkWithQuery(base: string, values: Readonly<Record<string, string>>): string {
  const query = new URLSearchParams(Object.entries(values).filter(([, value]) => value !== ""));
  return query.size === 0 ? base : `${base}?${query}`;
}

interface QueryFormProps {
  /** The query of the URL, from which the fields have their default values. */
  readonly query: string;
  readonly submit: (values: Readonly<Record<string, string>>) => void;
}

/** A form whose state is in the URL. It is reset when the URL changes, and keeps the focus. */
export class QueryForm extends Component<QueryFormProps> {
  readonly #form = createRef<HTMLFormElement>();

  override componentDidUpdate({ query }: QueryFormProps): void {
    if (query !== this.props.query) this.#form.current?.reset();
  }

  override render(): ComponentChild {
    const props = { class: "fields", role: "search", ref: this.#form } as const;
    return h("form", { ...props, onSubmit: onSubmit(this.props.submit) }, this.props.children);
  }
}
