/** The form that deploys a stack file, with all that it would do shown first. */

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

  async #show(form: HTMLFormElement): Promise<void> {
    const values = new FormData(form);
    const name = String(values.get("name") ?? "").trim();
    const chosen = values
      .getAll("files")
      .filter((one) => one instanceof File && one.name !== "") as File[];
    const text = String(values.get("text") ?? "");
    const files = new Map<string, string>();
    for (const file of chosen) {
      if (files.has(file.name))
        throw new Error(`two chosen files are named ${file.name}; rename one`);
      files.set(file.name, base64(new Uint8Array(await file.arrayBuffer())));
    }
    const body = JSON.stringify({ name, text, files: Object.fromEntries(files) });
    const response = await request("/stack", { method: "POST", body });
    const answer: unknown = await response.json();
    if (!response.ok) throw new Error((answer as { message: string }).message);
    this.props.propose(await proposeDeployment(answer as ParsedStack));
  }

  override render(_: Props, { error }: { error: string }): ComponentChild {
    const field = (text: string, input: ComponentChild) =>
      h("label", null, [h("span", null, text), input]);
    const submit = (event: Event) => {
      event.preventDefault();
      if (this.#form.current === null) return;
      this.#show(this.#form.current).then(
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
        "Stack file, with the files that its secrets and configs name",
        h("input", { name: "files", type: "file", multiple: true }),
      ),
      field(
        "or its text",
        h("textarea", {
          name: "text",
          rows: 12,
          placeholder: "services:\n  web:\n    image: nginx",
        }),
      ),
      error !== "" && h("p", { class: "error", role: "alert" }, error),
      h("button", { class: "main" }, "Show what it does"),
    ]);
  }
}

function base64(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}
