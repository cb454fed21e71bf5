/** The section of a service's page that lists all settings and lets a deployer edit them. */
import { Component, type ComponentChild, h } from "preact";
import type { ServiceJson } from "../../specs/engine-types.ts";
import type { Propose } from "./dialog.ts";
import { Editor } from "./editor.ts";
import { getService } from "./engine.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import type { Overview } from "./overview.ts";
import type { ServicePageProps } from "./service-page.ts";
import { proposeSpec } from "./service-proposals.ts";
import { listSpecFields } from "./spec-fields.ts";
import { SearchableTable } from "./table.ts";

export function settingsSection({ service, overview, propose }: ServicePageProps): ComponentChild {
  return loader("settings", {
    load: () => getService(service.id),
    dependencies: [service],
    render: (current) => h(Settings, { service: current, overview, propose }),
  });
}

interface Props {
  readonly service: ServiceJson;
  readonly overview: Overview;
  readonly propose: Propose;
}
interface State {
  /** The service as it was when editing began, or null if the editor is closed. */
  edited: ServiceJson | null;
}

class Settings extends Component<Props, State> {
  override state: State = { edited: null };

  #renderEditor(edited: ServiceJson): ComponentChild {
    const { service, propose } = this.props;
    const hasChanged = JSON.stringify(service.Spec) !== JSON.stringify(edited.Spec);
    const submit = (event: Event) => {
      event.preventDefault();
      const text = String(new FormData(event.currentTarget as HTMLFormElement).get("spec"));
      // If the settings have changed in the meantime, the manager rejects the outdated version.
      const { title, prepare } = proposeSpec(hasChanged ? edited : service, text);
      propose({
        title,
        async prepare() {
          const change = await prepare();
          return { ...change, run: () => change.run().then(closeEditor) };
        },
      });
    };
    const closeEditor = (warnings?: readonly string[]) => {
      this.setState({ edited: null });
      return warnings;
    };
    return h("form", { class: "new wide", onSubmit: submit }, [
      hasChanged &&
        h("p", { class: "warning" }, "The settings have changed since the editor was opened."),
      h(Editor, {
        name: "spec",
        label: "Service spec",
        rows: 24,
        text: JSON.stringify(edited.Spec, null, 2),
      }),
      h("p", { class: "controls" }, [
        h("button", { class: "main" }, "Show plan"),
        h("button", { type: "button", onClick: () => closeEditor() }, "Discard"),
      ]),
    ]);
  }

  override render({ service, overview }: Props, { edited }: State): ComponentChild {
    if (edited !== null) return this.#renderEditor(edited);
    const rows = listSpecFields(service.Spec).map(({ path, value }) => {
      const text = /Networks\[\d+\]\.Target$/.test(path)
        ? (overview.networks[value]?.name ?? value)
        : value;
      const label = path.replace(/^TaskTemplate\./, "");
      return { key: path, keywords: [path, text], cells: [label, h("code", null, text)] };
    });
    const edit = () => this.setState({ edited: service });
    return [
      hasRole("deployer") &&
        h("p", { class: "controls" }, h("button", { onClick: edit }, "Edit as JSON")),
      !hasRole("operator") &&
        h(
          "p",
          { class: "why" },
          "The role viewer cannot read commands, variables, mounts or policies.",
        ),
      h(SearchableTable, {
        headers: ["Setting", "Value"],
        rows,
        emptyText: "There are no settings.",
      }),
    ];
  }
}
