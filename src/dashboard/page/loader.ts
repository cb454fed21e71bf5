/** A component that loads data and renders it. It marks the data as stale if a reload fails. */
import { Component, type ComponentChild, h } from "preact";
import { errorText, formatAge } from "./format.ts";
import { richText } from "./rich-text.ts";

interface Props<T> {
  readonly load: () => Promise<T>;
  readonly render: (value: T) => ComponentChild;
  /** The data is loaded again whenever one of these values changes. */
  readonly dependencies?: readonly unknown[];
  /** If set, the data is also loaded again after this time. */
  readonly intervalMs?: number;
  /** If set, nothing is shown while the data is first loaded. */
  readonly isQuiet?: boolean;
  /** If set, it is rendered while the data is first loaded. */
  readonly initialValue?: T;
  /** If set, a failed request is repeated only when the user asks for it. */
  readonly isExpensive?: boolean;
}
interface State<T> {
  result: { readonly value: T; readonly loadedAt: number } | null;
  error: string;
}
const retryDelayMs = 5_000;
const reloadEvent = "shoal-reload";

/** Makes every loader with an interval load its data now. */
export function reloadPolledData(): void {
  dispatchEvent(new Event(reloadEvent));
}

/** Returns a function that removes the listener. */
export function onReload(listener: () => void): () => void {
  addEventListener(reloadEvent, listener);
  return () => removeEventListener(reloadEvent, listener);
}

class Loader<T> extends Component<Props<T>, State<T>> {
  override state: State<T> = {
    result:
      this.props.initialValue === undefined
        ? null
        : { value: this.props.initialValue, loadedAt: Date.now() },
    error: "",
  };
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isLoading = false;
  #isOutdated = false;
  #isMounted = true;
  #stopListening = () => {};

  readonly #reload = () => void this.#load();

  override componentDidMount(): void {
    if (this.props.intervalMs !== undefined) this.#stopListening = onReload(this.#reload);
    void this.#load();
  }
  override componentDidUpdate({ dependencies = [] }: Props<T>): void {
    if (dependencies.some((value, index) => value !== this.props.dependencies?.[index])) {
      void this.#load();
    }
  }
  override componentWillUnmount(): void {
    this.#isMounted = false;
    this.#stopListening();
    clearTimeout(this.#timer);
  }

  /** Runs one request at a time, so that an older response never replaces a newer one. */
  async #load(): Promise<void> {
    this.#isOutdated = this.#isLoading;
    if (this.#isLoading) return;
    this.#isLoading = true;
    clearTimeout(this.#timer);
    let delayMs = this.props.intervalMs;
    try {
      const value = await this.props.load();
      this.setState({ result: { value, loadedAt: Date.now() }, error: "" });
    } catch (error) {
      this.setState({ error: errorText(error) });
      if (!this.props.isExpensive) delayMs = retryDelayMs;
    }
    this.#isLoading = false;
    if (this.#isOutdated) delayMs = 0;
    if (this.#isMounted && delayMs !== undefined) {
      this.#timer = setTimeout(() => void this.#load(), delayMs);
    }
  }

  override render(
    { render, isExpensive, isQuiet }: Props<T>,
    { result, error }: State<T>,
  ): ComponentChild {
    const age = result === null ? "" : `This section is ${formatAge(result.loadedAt)} old: `;
    return [
      error !== "" && h("p", { class: "error", role: "alert" }, richText(age + error)),
      error !== "" && isExpensive && h("button", { onClick: this.#reload }, "Try again"),
      result === null
        ? error === "" && !isQuiet && h("p", { class: "empty" }, "Loading…")
        : render(result.value),
    ];
  }
}

/** Renders the result of `load`. A different `key` discards the previous result. */
export function loader<T>(key: string, props: Props<T>): ComponentChild {
  return h(Loader<T>, { key, ...props });
}
