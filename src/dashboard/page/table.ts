/** Tables, with an optional search field, filters and sorting. */
import { Component, type ComponentChild, h } from "preact";
import { emptyState } from "./empty-state.ts";
import { cellText, nextOrder, sortRows, type TableOrder } from "./table-order.ts";

export interface TableRow {
  readonly key: string;
  readonly cells: readonly ComponentChild[];
}

interface Sorting {
  readonly order: TableOrder | null;
  readonly onChange: (order: TableOrder | null) => void;
}

function headerCell(header: string, column: number, sorting?: Sorting): ComponentChild {
  if (header === "") return h("th", { scope: "col" }, h("span", { class: "unseen" }, "Actions"));
  if (sorting === undefined) return h("th", { scope: "col" }, header);
  const { order, onChange } = sorting;
  return h(
    "th",
    { scope: "col", "aria-sort": order?.column === column ? order.direction : undefined },
    h("button", { type: "button", onClick: () => onChange(nextOrder(order, column)) }, header),
  );
}

/** Browsers wrap after a hyphen and before a unit, so a single name or a short value is marked. */
function isSingleValue(cell: ComponentChild): boolean {
  return !Array.isArray(cell) && /^(\S*|.{0,12})$/.test(cellText(cell));
}

/** A table that is too wide scrolls, also by keyboard. */
export function table(
  headers: readonly string[],
  rows: readonly TableRow[],
  sorting?: Sorting,
): ComponentChild {
  const renderCell = (cell: ComponentChild, column: number) =>
    h(
      "td",
      { "data-head": headers[column], class: isSingleValue(cell) ? "single" : undefined },
      cell,
    );
  const renderRow = ({ key, cells }: TableRow) => h("tr", { key }, cells.map(renderCell));
  const headerCells = headers.map((header, column) => headerCell(header, column, sorting));
  return h(
    "div",
    { class: "scroll", tabIndex: 0, role: "group", "aria-label": "Scrollable table" },
    h("table", null, [
      h("thead", null, h("tr", null, headerCells)),
      h("tbody", null, rows.map(renderRow)),
    ]),
  );
}

type Facts = Readonly<Record<string, ComponentChild>>;

/** Renders labeled values. It omits those that are null, undefined or false. */
export function factList(facts: Facts): ComponentChild {
  return h("dl", { class: "details" }, renderFacts(facts));
}

/** Renders labeled values side by side, at the foot of a card. */
export function factGrid(facts: Facts): ComponentChild {
  const items = renderFacts(facts).map((item) => h("div", null, item));
  return h("dl", { class: "fact-grid" }, items);
}

function renderFacts(facts: Facts): ComponentChild[] {
  return Object.entries(facts)
    .filter(([, value]) => value != null && value !== false)
    .map(([label, value]) => [h("dt", null, label), h("dd", null, value)]);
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
  /** The text that replaces a table without any rows. Backticks enclose a command. */
  readonly emptyText: string;
  /** Only this many of the matching rows are shown, until the user asks for more. */
  readonly rowsMax?: number;
}
interface State {
  query: string;
  filters: Readonly<Record<string, string>>;
  order: TableOrder | null;
  extraRows: number;
}
const extraRowsStep = 100;

export class SearchableTable extends Component<Props, State> {
  override state: State = { query: "", filters: {}, order: null, extraRows: 0 };

  override render(
    { headers, rows, emptyText, rowsMax = rows.length }: Props,
    { query, filters, order, extraRows }: State,
  ): ComponentChild {
    if (rows.length === 0) return emptyState(emptyText);
    const labels = Object.keys(rows[0]?.facets ?? {});
    const matching = rows.filter(
      ({ keywords, facets = {} }) =>
        matchesSearch([...keywords, ...Object.values(facets)].join(" "), query) &&
        labels.every((label) => !filters[label] || facets[label] === filters[label]),
    );
    const shown = (order === null ? matching : sortRows(matching, order)).slice(
      0,
      rowsMax + extraRows,
    );
    const showMore = () => this.setState({ extraRows: extraRows + extraRowsStep });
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
        ? emptyState("No rows match the search and filters.")
        : table(headers, shown, { order, onChange: (next) => this.setState({ order: next }) }),
      shown.length < matching.length &&
        h("p", null, h("button", { type: "button", onClick: showMore }, "Show more")),
    ]);
  }
}
