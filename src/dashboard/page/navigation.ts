/** The links between the views, and the focus after one was followed. */
import { type ComponentChild, h } from "preact";
import { alertCount, type OpenAlerts } from "./alerts.ts";
import { hasRole } from "./identity.ts";

/** The outline of each view's icon, on a grid of 16 by 16. */
const icons = {
  Applications: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  Alerts: "M2.5 11.5h11L12 9V6a4 4 0 0 0-8 0v3zM6.5 14h3",
  Services: "M8 1.5L14 5v6l-6 3.5L2 11V5zM2 5l6 3 6-3M8 8v6",
  Routes: "M8 2a6 6 0 0 0 0 12A6 6 0 0 0 8 2q-5 6 0 12 5-6 0-12M2 8h12",
  Logs: "M2 4h12M2 8h8M2 12h10",
  Events: "M1 8h3l2-5 4 10 2-5h3",
  Cluster: "M2 2h4.5v4.5H2zM9.5 2H14v4.5H9.5zM2 9.5h4.5V14H2zM9.5 9.5H14V14H9.5z",
  Nodes: "M2 3h12v10H2zM2 8h12M4.5 5.5h1M4.5 10.5h1",
  Networks: "M6 2h4v4H6zM8 6v8M3 14v-4h10v4",
  Storage: "M3 4a5 2 0 0 0 10 0A5 2 0 0 0 3 4v8a5 2 0 0 0 10 0V4M3 8a5 2 0 0 0 10 0",
  Access: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
};

export function navigation(path: string, alerts: OpenAlerts): ComponentChild {
  const view = path.split(/[/?]/)[1];
  const current = Object.keys(icons).find((name) => name.toLowerCase() === view) ?? "Applications";
  const links = Object.entries(icons)
    .filter(([name]) => name !== "Logs" || hasRole("operator"))
    .map(([name, outline]) => {
      const href = name === "Applications" ? "#/" : `#/${name.toLowerCase()}`;
      return h("a", { key: name, href, "aria-current": name === current ? "page" : undefined }, [
        h("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: outline })),
        name,
        name === "Alerts" && alertCount(alerts),
      ]);
    });
  return h("nav", { "aria-label": "Views" }, links);
}

/** The link must not change the URL's fragment, which selects the view. */
export function skipLink(path: string): ComponentChild {
  const onClick = (event: Event) => {
    event.preventDefault();
    document.querySelector("main")?.focus();
  };
  return h("a", { class: "skip button main", href: `#${path}`, onClick }, "Skip to content");
}

/** Moves the focus to the start of a new view. A tab or a field that is still there keeps it. */
export function focusView(previousPath: string, path: string): void {
  const main = document.querySelector("main");
  const focused = document.activeElement;
  if (main === null || (focused !== main && main.contains(focused))) return;
  main.focus({ preventScroll: true });
  if (previousPath.split("?")[0] !== path.split("?")[0]) scrollTo(0, 0);
}
