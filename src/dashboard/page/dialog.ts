/** A confirmation dialog that previews a change and shows the error if the change fails. */
import { Component, type ComponentChild, h } from "preact";

export interface Proposal {
  readonly title: string;
  /** A description of what the change will do. */
  readonly preview: ComponentChild;
  readonly action: string;
  readonly isDangerous?: boolean;
  /** Applies the change. Throws an Error whose message is shown in the dialog. */
  run(): Promise<void>;
}

interface Props {
  readonly proposal: Proposal;
  readonly close: () => void;
}

export class Dialog extends Component<Props, { busy: boolean; error: string }> {
  override state: { busy: boolean; error: string } = { busy: false, error: "" };

  #run(): void {
    this.setState({ busy: true, error: "" });
    this.props.proposal.run().then(
      () => this.props.close(),
      (error: unknown) =>
        this.setState({
          busy: false,
          error: error instanceof Error ? error.message : String(error),
        }),
    );
  }

  override render({ proposal, close }: Props): ComponentChild {
    const { busy, error } = this.state;
    return h(
      "dialog",
      {
        ref: (dialog: HTMLDialogElement | null) => {
          if (dialog !== null && !dialog.open) dialog.showModal();
        },
        onClose: close,
        "aria-label": proposal.title,
      },
      [
        h("h2", null, proposal.title),
        h("div", { class: "preview" }, proposal.preview),
        error !== "" && h("p", { class: "error", role: "alert" }, error),
        h("p", { class: "buttons" }, [
          h("button", { onClick: close }, "Cancel"),
          h(
            "button",
            {
              class: proposal.isDangerous ? "bad main" : "main",
              disabled: busy,
              onClick: () => this.#run(),
            },
            busy ? "Working…" : proposal.action,
          ),
        ]),
      ],
    );
  }
}
