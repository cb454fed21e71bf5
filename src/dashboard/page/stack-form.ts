/** The editor for a stack file. It shows the plan before it changes anything. */
import { type ComponentChild, h } from "preact";
import type { StackSource } from "../../features/stacks/backend/stack-request.ts";
import type { Propose } from "./dialog.ts";
import { Editor } from "./editor.ts";
import { field } from "./forms.ts";
import { proposeDeployment } from "./stack-proposals.ts";

interface Props {
  /** The name of an existing stack, or null to ask for the name of a new one. */
  readonly name: string | null;
  readonly text: string;
  readonly propose: Propose;
}

export function StackForm({ name, text, propose }: Props): ComponentChild {
  const submit = (event: Event) => {
    event.preventDefault();
    const values = new FormData(event.currentTarget as HTMLFormElement);
    const stackName = name ?? String(values.get("name")).trim();
    propose(
      proposeDeployment({
        name: stackName,
        message: String(values.get("message")).trim(),
        prune: values.has("prune"),
        pinsImages: values.has("pin"),
        readSource: () => readSource(stackName, values),
      }),
    );
  };
  return h("form", { class: "new wide", onSubmit: submit }, [
    name === null && [
      h("h1", null, "Deploy a stack"),
      field("Name", h("input", { name: "name", required: true, placeholder: "shop" })),
    ],
    field(
      "Stack file",
      h(Editor, {
        name: "text",
        label: "Stack file",
        rows: 18,
        text,
        placeholder: "services:\n  web:\n    image: nginx",
      }),
    ),
    field(
      "Files for secrets and configs. If the editor is empty, also select the stack file.",
      h("input", { name: "files", type: "file", multiple: true }),
    ),
    field("Message for the history (optional)", h("input", { name: "message" })),
    h("label", { class: "check" }, [
      h("input", { type: "checkbox", name: "prune" }),
      "Remove services that are not in the file",
    ]),
    h("label", { class: "check" }, [
      h("input", { type: "checkbox", name: "pin" }),
      "Pin services that run a tag without a digest, which replaces their tasks",
    ]),
    h("button", { class: "main" }, "Show plan"),
  ]);
}

async function readSource(name: string, values: FormData): Promise<StackSource> {
  const files = new Map<string, string>();
  for (const file of values.getAll("files")) {
    if (!(file instanceof File) || file.name === "") continue;
    if (files.has(file.name)) {
      throw new Error(`two selected files are named ${file.name}; rename one`);
    }
    files.set(file.name, toBase64(new Uint8Array(await file.arrayBuffer())));
  }
  return { name, text: String(values.get("text")), files: Object.fromEntries(files) };
}

function toBase64(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}
