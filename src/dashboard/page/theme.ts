/** The color theme. It follows the system unless the user has chosen one, which the browser remembers. */
import { Component, type ComponentChild, h } from "preact";

const storageKey = "shoal-theme";
const labels = { system: "System theme", light: "Light theme", dark: "Dark theme" };
const { dataset } = document.documentElement;

function announceChange(): void {
  dispatchEvent(new Event("themechange"));
}

function applyTheme(theme: string | null): void {
  if (theme === "light" || theme === "dark") dataset["theme"] = theme;
  else delete dataset["theme"];
  announceChange();
}

/** Applies the remembered theme, and follows changes in the system and in other tabs. */
export function watchTheme(): void {
  applyTheme(localStorage.getItem(storageKey));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", announceChange);
  addEventListener("storage", ({ key, newValue }) => {
    if (key === storageKey) applyTheme(newValue);
  });
}

export class ThemeSwitch extends Component {
  readonly #update = () => this.forceUpdate();

  override componentDidMount(): void {
    addEventListener("themechange", this.#update);
  }
  override componentWillUnmount(): void {
    removeEventListener("themechange", this.#update);
  }

  override render(): ComponentChild {
    const onChange = (event: Event) => {
      const { value } = event.target as HTMLSelectElement;
      applyTheme(value);
      localStorage.setItem(storageKey, value);
    };
    return h(
      "select",
      { name: "theme", "aria-label": "Theme", value: dataset["theme"] ?? "system", onChange },
      Object.entries(labels).map(([value, text]) => h("option", { value }, text)),
    );
  }
}
