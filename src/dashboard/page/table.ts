/** Tables, with an optional search field and filters. */
import { Component, type ComponentChild, h } from "preact";

export interface TableRow {
  readonly key: string;
  readonly cells: readonly ComponentChild[];
}

export function table(headers: readonly string[], rows: readonly TableRow[]): ComponentChild {
  const renderRow = ({ key, cells }: TableRow) =>
    h(
      "tr",
      { key },
      cells.map((cell, index) => h("td", { "data-head": headers[index] }, cell)),
    );
  const headerCells = headers.map((header) => h("th", { scope: "col" }, header));
  return h(
    "div",
    { class: "scroll" },
    h("table", null, [
      h("thead", null, h("tr", null, headerCells)),
      h("tbody", null, rows.map(renderRow)),
    ]),
  );
}

/** Renders labeled values. It omits those that are null, undefined or false. */
export function factList(facts: Readonly<Record<string, ComponentChild>>): ComponentChild {
  const items = Object.entries(facts)
    .filter(([, value]) => value != null && value !== false)
    .map(([label, value]) => [h("dt", null, label), h("dd", null, value)]);
  return h("dl", { class: "details" }, items);
}

export interface SearchableRow extends TableRow {
  /** The values that the search field matches. */
  readonly keywords: readonly string[];
  /** The row's value for each filter, by the filter's label. */
  readonly facets?: Readonly<Record<string, string>>;
}

/** Returns whether the text contains every word of the query, ignoring case. */
export function matchesSearch(text: string, query: string): boolean {
  const lowercase = text.toLowerCase();
  return query
    .toLowerCase()
    .split(/\s+/)
    .every((word) => lowercase.includes(word));
}

export function searchField(value: string, onChange: (value: string) => void): ComponentChild {
  return h("input", {
    type: "search",
    name: "search",
    placeholder: "Search",
    "aria-label": "Search",
    value,
    onInput: (event: Event) => onChange((event.target as HTMLInputElement).value),
  });
}

/** Renders a drop-down list. The empty value selects all rows. */
export function filterField(
  label: string,
  values: Iterable<string>,
  selected: string,
  onChange: (value: string) => void,
): ComponentChild {
  const options = [...new Set([...values, selected])].filter((value) => value !== "").sort();
  if (options.length === 0) return null;
  return h(
    "select",
    {
      name: label.toLowerCase(),
      "aria-label": label,
      value: selected,
      onChange: (event: Event) => onChange((event.target as HTMLSelectElement).value),
    },
    [
      h("option", { value: "" }, `${label}: all`),
      options.map((value) => h("option", { key: value, value }, value)),
    ],
  );
}

interface Props {
  readonly headers: readonly string[];
  readonly rows: readonly SearchableRow[];
  /** The text that replaces a table without any rows. */
  readonly emptyText: string;
  /** Only this many of the matching rows are shown. */
  readonly rowsMax?: number;
}
interface State {
  query: string;
  filters: Readonly<Record<string, string>>;
}

export class SearchableTable extends Component<Props, State> {
  override state: State = { query: "", filters: {} };

  override render(
    { headers, rows, emptyText, rowsMax }: Props,
    { query, filters }: State,
  ): ComponentChild {
    if (rows.length === 0) return h("p", { class: "empty" }, emptyText);
    const labels = Object.keys(rows[0]?.facets ?? {});
    const matching = rows.filter(
      ({ keywords, facets = {} }) =>
        matchesSearch([...keywords, ...Object.values(facets)].join(" "), query) &&
        labels.every((label) => !filters[label] || facets[label] === filters[label]),
    );
    const shown = matching.slice(0, rowsMax);
    return h("div", null, [
      h("div", { class: "filters" }, [
        searchField(query, (value) => this.setState({ query: value })),
        labels.map((label) =>
          filterField(
            label,
            rows.map(({ facets }) => facets?.[label] ?? ""),
            filters[label] ?? "",
            (value) => this.setState({ filters: { ...filters, [label]: value } }),
          ),
        ),
        shown.length < rows.length &&
          h("span", { class: "why" }, `${shown.length} of ${rows.length}`),
      ]),
      matching.length === 0
        ? h("p", { class: "empty" }, "No rows match the search and filters.")
        : table(headers, shown),
    ]);
  }
}
