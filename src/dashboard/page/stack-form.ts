/** The form for deploying a stack file. It shows a preview before it changes anything. */

import { Component, type ComponentChild, createRef, h } from "preact";
import type { ParsedStack } from "../stack-plan.ts";
import { proposeDeployment } from "./deploy-proposal.ts";
import type { Proposal } from "./dialog.ts";
import { request } from "./session.ts";

interface Props {
  readonly propose: (proposal: Proposal) => void;
}
export class StackForm extends Component<Props, { error: string }> {
  override state: { error: string } = { error: "" };
  readonly #form = createRef<HTMLFormElement>();

  async #preview(form: HTMLFormElement): Promise<void> {
    const values = new FormData(form);
    const name = String(values.get("name") ?? "").trim();
    const selectedFiles = values
      .getAll("files")
      .filter((value) => value instanceof File && value.name !== "") as File[];
    const text = String(values.get("text") ?? "");
    const files = new Map<string, string>();
    for (const file of selectedFiles) {
      if (files.has(file.name))
        throw new Error(`two selected files are named ${file.name}; rename one`);
      files.set(file.name, base64(new Uint8Array(await file.arrayBuffer())));
    }
    const body = JSON.stringify({ name, text, files: Object.fromEntries(files) });
    const response = await request("/stack", { method: "POST", body });
    const result: unknown = await response.json();
    if (!response.ok) throw new Error((result as { message: string }).message);
    this.props.propose(await proposeDeployment(result as ParsedStack));
  }

  override render(_: Props, { error }: { error: string }): ComponentChild {
    const field = (text: string, input: ComponentChild) =>
      h("label", null, [h("span", null, text), input]);
    const submit = (event: Event) => {
      event.preventDefault();
      if (this.#form.current === null) return;
      this.#preview(this.#form.current).then(
        () => this.setState({ error: "" }),
        (reason: unknown) =>
          this.setState({ error: reason instanceof Error ? reason.message : String(reason) }),
      );
    };
    return h("form", { class: "new", ref: this.#form, onSubmit: submit }, [
      h("h1", null, "Deploy a stack"),
      field(
        "Name",
        h("input", { name: "name", required: true, placeholder: "shop", autofocus: true }),
      ),
      field(
        "Stack file and the files that its secrets and configs reference",
        h("input", { name: "files", type: "file", multiple: true }),
      ),
      field(
        "Or paste the stack file",
        h("textarea", {
          name: "text",
          rows: 12,
          placeholder: "services:\n  web:\n    image: nginx",
        }),
      ),
      error !== "" && h("p", { class: "error", role: "alert" }, error),
      h("button", { class: "main" }, "Preview"),
    ]);
  }
}

function base64(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}
