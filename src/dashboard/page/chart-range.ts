/** The controls that select the time range of a page's charts. The range is in the URL. */
import { type ComponentChild, h } from "preact";
import { field, linkWithQuery, QueryForm } from "./forms.ts";
import { defaultSince, presets, toFieldTime, toUrlTime } from "./time-range.ts";

/** Returns a link to the current view with other parameters. An empty value removes one. */
export function rangeLink(values: Readonly<Record<string, string>>): string {
  const [base = ""] = location.hash.split("?");
  const current = new URLSearchParams(location.hash.slice(base.length));
  return linkWithQuery(base, { ...Object.fromEntries(current), ...values });
}

export function rangeControls(query: URLSearchParams): ComponentChild {
  const [since, until] = [query.get("since") || defaultSince, query.get("until") ?? ""];
  const isPreset = until === "" && presets.includes(since);
  const links = presets.map((preset) => {
    const href = rangeLink({ since: preset, until: "" });
    return h(
      "a",
      { href, "aria-current": isPreset && preset === since ? "true" : undefined },
      preset,
    );
  });
  const input = (name: string, value: string, placeholder: string) =>
    h("input", { name, placeholder, defaultValue: toFieldTime(value) });
  const submit = (values: Readonly<Record<string, string>>) => {
    location.hash = rangeLink({
      since: toUrlTime(values["from"]),
      until: toUrlTime(values["to"]) || new Date().toISOString(),
    });
  };
  return h("div", { class: "range" }, [
    h("nav", { "aria-label": "Time range" }, links),
    h("details", { open: !isPreset }, [
      h("summary", null, "Custom range"),
      h(QueryForm, { query: `${since}/${until}`, submit }, [
        field("From", input("from", since, "2h or 2026-01-31 14:00")),
        field("To", input("to", until, "now")),
        h("button", null, "Select range"),
      ]),
    ]),
  ]);
}
