/** The form that deploys a stack file, with all that it would do shown first. */

import { Component, type ComponentChild, createRef, h } from "preact";
import type { StackPlan, StackService } from "../stack-plan.ts";
import type { Proposal } from "./dialog.ts";
import { differences, plainSpec } from "./differences.ts";
import {
  ask,
  getService,
  type ServiceJson,
  type ServiceSpecJson,
  updateService,
} from "./engine.ts";
import type { Overview } from "./overview.ts";
import { request } from "./session.ts";
import { plural } from "./words.ts";

type Ids = ReadonlyMap<string, string>;
interface Change {
  readonly service: StackService;
  /** Null: it is new. */
  readonly current: ServiceJson | null;
}

/** Ids by `KIND/NAME`. */
function idsOf(overview: Overview): Map<string, string> {
  return new Map(
    (["networks", "secrets", "configs"] as const).flatMap((kind) =>
      Object.values(overview[kind]).map(({ id, name }) => [`${kind}/${name}`, id] as const),
    ),
  );
}

/** The spec as it would be stored; what the file says nothing of stays. */
function specOf({ service, current }: Change, ids: Ids): ServiceSpecJson {
  const spec = service.spec as ServiceSpecJson;
  const { TaskTemplate } = spec;
  const networks = (TaskTemplate["Networks"] as readonly { readonly Target: string }[]).map(
    (one) => ({
      ...one,
      Target: ids.get(`networks/${one.Target}`) ?? one.Target,
    }),
  );
  const image = "com.docker.stack.image";
  const isSameImage = current !== null && current.Spec.Labels?.[image] === spec.Labels?.[image];
  const pinned = isSameImage
    ? current.Spec.TaskTemplate.ContainerSpec.Image
    : TaskTemplate.ContainerSpec.Image;
  return {
    ...spec,
    TaskTemplate: {
      ...TaskTemplate,
      Networks: networks,
      ForceUpdate: current?.Spec.TaskTemplate.ForceUpdate ?? 0,
      ContainerSpec: { ...withIds(TaskTemplate.ContainerSpec, ids), Image: pinned },
    },
  };
}

/** Secrets and configs by their ids; those that are still to be made have none. */
function withIds(container: object, ids: Ids): object {
  const { Secrets = [], Configs = [] } = container as {
    readonly Secrets?: readonly { readonly SecretName: string }[];
    readonly Configs?: readonly { readonly ConfigName: string }[];
  };
  return {
    ...container,
    Secrets: Secrets.map((one) => ({
      ...one,
      SecretID: ids.get(`secrets/${one.SecretName}`) ?? "new",
    })),
    Configs: Configs.map((one) => ({
      ...one,
      ConfigID: ids.get(`configs/${one.ConfigName}`) ?? "new",
    })),
  };
}

/** A number that the file leaves out is 1. */
function sizeOf({ Replicated, ReplicatedJob }: ServiceSpecJson["Mode"]): string {
  if (Replicated !== undefined) return plural(Replicated.Replicas ?? 1, "task");
  if (ReplicatedJob !== undefined) return plural(ReplicatedJob.TotalCompletions ?? 1, "run");
  return "one task on each node";
}

export async function deployed(
  name: string,
  plan: StackPlan,
  overview: Overview,
): Promise<Proposal> {
  const ids = idsOf(overview);
  const parts = plan.parts.filter((part) => !ids.has(`${part.kind}/${part.name}`));
  const changes = await Promise.all(
    plan.services.map(async (service): Promise<Change> => {
      const row = Object.values(overview.services).find((one) => one.name === service.name);
      return { service, current: row === undefined ? null : await getService(row.id) };
    }),
  );
  const told = changes.map(({ service, current }) => {
    const spec = specOf({ service, current }, ids);
    if (current === null)
      return `create service ${service.name}: ${sizeOf(spec.Mode)} of ${spec.TaskTemplate.ContainerSpec.Image}`;
    const found = differences(plainSpec(current.Spec), plainSpec(spec));
    if (found.length === 0) return `service ${service.name} stays as it is`;
    return [
      `update service ${service.name}:`,
      h(
        "ul",
        null,
        found.map(({ path, before, after }) => h("li", null, `${path}: ${before} → ${after}`)),
      ),
    ];
  });
  return {
    title: `Deploy ${name}`,
    preview: [
      h("ul", { class: "steps" }, [
        ...parts.map((part) => h("li", null, `create ${part.kind.slice(0, -1)} ${part.name}`)),
        ...told.map((text) => h("li", null, text)),
      ]),
      ...plan.warnings.map((warning) => h("p", { class: "why" }, warning)),
      plan.ignored.length > 0 &&
        h("p", { class: "why" }, `Passed over, as docker does: ${plan.ignored.join(", ")}`),
    ],
    action: "Deploy",
    run: async () => {
      for (const { kind, name: called, body } of parts) {
        const made = await ask<{ ID?: string; Id?: string }>("POST", `/${kind}/create`, body);
        ids.set(`${kind}/${called}`, made.ID ?? made.Id ?? "");
      }
      for (const change of changes) {
        const spec = specOf(change, ids);
        if (change.current === null) await ask("POST", "/services/create", spec);
        else await updateService(change.current, spec);
      }
      location.hash = "#/services";
    },
  };
}

interface Props {
  readonly overview: Overview;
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
    const stackFile = chosen.find((one) => /\.ya?ml$/.test(one.name));
    const text = String(values.get("text") ?? "");
    const isPasted = text.trim() !== "";
    if (!isPasted && stackFile === undefined) throw new Error("choose a stack file, or paste one");
    const files: Record<string, string> = {};
    for (const one of chosen) files[one.name] = base64(new Uint8Array(await one.arrayBuffer()));
    const body = JSON.stringify({
      name,
      text,
      files,
      stackFile: isPasted ? null : stackFile?.name,
    });
    const response = await request("/stack", { method: "POST", body });
    const answer: unknown = await response.json();
    if (!response.ok) throw new Error((answer as { message: string }).message);
    const { overview, propose } = this.props;
    propose(await deployed(name, answer as StackPlan, overview));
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
