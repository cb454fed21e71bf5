/** A confirmation dialog that previews a change and shows the error if the change fails. */
import { Component, type ComponentChild, createRef, h } from "preact";
import { errorText } from "./format.ts";
import { reloadPolledData } from "./loader.ts";

export interface PreparedChange {
  /** A description of what the change will do. */
  readonly preview: ComponentChild;
  readonly action: string;
  readonly isDangerous?: boolean;
  /** Shown afterward, for a change whose result is not visible on the page. */
  readonly success?: string;
  /** Applies the change and returns its warnings. Throws an Error whose message is shown. */
  run(): Promise<readonly string[] | undefined>;
}

export interface Proposal {
  readonly title: string;
  /** Requests the preview without changing anything. If it throws, the change cannot be confirmed. */
  prepare(): Promise<PreparedChange>;
}

export type Propose = (proposal: Proposal) => void;

interface Props {
  readonly proposal: Proposal;
  readonly close: () => void;
}
interface State {
  change: PreparedChange | null;
  isBusy: boolean;
  error: string;
  /** The warnings of the change, or null until it has been applied. */
  warnings: readonly string[] | null;
}

export class Dialog extends Component<Props, State> {
  override state: State = { change: null, isBusy: false, error: "", warnings: null };
  readonly #opener = document.activeElement;
  readonly #closeButton = createRef<HTMLButtonElement>();

  override componentDidMount(): void {
    this.props.proposal.prepare().then(
      (change) => this.setState({ change }),
      (error: unknown) => this.setState({ error: errorText(error) }),
    );
  }

  /** The buttons lose the focus while they are disabled. */
  override componentDidUpdate(_: Props, { isBusy }: State): void {
    if (isBusy && !this.state.isBusy) this.#closeButton.current?.focus();
  }

  /** The browser restores the focus only if a dialog is closed before it is removed. */
  override componentWillUnmount(): void {
    const opener = this.#opener;
    queueMicrotask(() => {
      if (opener instanceof HTMLElement && opener.isConnected) opener.focus();
      else document.querySelector("main")?.focus({ preventScroll: true });
    });
  }

  #run(change: PreparedChange): void {
    this.setState({ isBusy: true, error: "" });
    change
      .run()
      .finally(reloadPolledData)
      .then(
        (warnings = []) =>
          warnings.length === 0 && change.success === undefined
            ? this.props.close()
            : this.setState({ isBusy: false, warnings }),
        (error: unknown) => this.setState({ isBusy: false, error: errorText(error) }),
      );
  }

  #renderBody(): ComponentChild {
    const { change, error, warnings } = this.state;
    if (warnings !== null) {
      return [
        h("p", null, change?.success ?? "The change was applied with warnings."),
        warnings.map((warning) => h("p", { class: "warning" }, warning)),
      ];
    }
    if (change !== null) return change.preview;
    return error === "" && h("p", { class: "empty" }, "Planning the change…");
  }

  override render({ proposal, close }: Props): ComponentChild {
    const { change, isBusy, error, warnings } = this.state;
    const isApplied = warnings !== null;
    return h(
      "dialog",
      {
        ref: (dialog: HTMLDialogElement | null) => {
          if (dialog !== null && !dialog.open) dialog.showModal();
        },
        // A request that is in flight cannot be cancelled, and its result must be shown.
        onCancel: (event: Event) => isBusy && event.preventDefault(),
        onClose: close,
        "aria-label": proposal.title,
      },
      [
        h("h2", null, proposal.title),
        h(
          "div",
          {
            class: "preview",
            tabIndex: 0,
            role: "group",
            "aria-label": "Preview",
            "aria-live": "polite",
          },
          this.#renderBody(),
        ),
        error !== "" && h("p", { class: "error", role: "alert" }, error),
        h("p", { class: "buttons" }, [
          h(
            "button",
            { ref: this.#closeButton, autofocus: true, onClick: close, disabled: isBusy },
            isApplied ? "Close" : "Cancel",
          ),
          change !== null &&
            !isApplied &&
            h(
              "button",
              {
                class: change.isDangerous ? "bad main" : "main",
                disabled: isBusy,
                onClick: () => this.#run(change),
              },
              isBusy ? "Working…" : change.action,
            ),
        ]),
      ],
    );
  }
}
