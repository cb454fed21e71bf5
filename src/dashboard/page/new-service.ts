/** The form for creating a service. Its preview shows the equivalent Docker command. */
import { Component, type ComponentChild, createRef, h } from "preact";
import type { PlanJson } from "../../features/stacks/model/stack-plan.ts";
import type { Proposal } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { plural } from "./format.ts";
import { field } from "./forms.ts";
import { getIdentity, hasRole } from "./identity.ts";
import type { Overview } from "./overview.ts";
import { planView, unschedulableNotice } from "./plan-view.ts";
import { stackApiPath } from "./stack-proposals.ts";

const stackLabel = "com.docker.stack.namespace";

interface ServiceInput {
  readonly name: string;
  /** The stack of the service, which is required for users other than admins. */
  readonly stack?: string;
  readonly image: string;
  /** The number of replicas, or null for a global service. */
  readonly replicas: number | null;
  readonly ports: readonly string[];
  readonly env: readonly string[];
  readonly networks: readonly string[];
  readonly constraints: readonly string[];
}

/** Returns the equivalent `docker service create` command, quoted for a shell. */
export function dockerCommand(settings: ServiceInput): string {
  const flags = [
    ...(settings.name === "" ? [] : ["--name", settings.name]),
    ...(settings.stack ? ["--label", `${stackLabel}=${settings.stack}`] : []),
    ...(settings.replicas === null
      ? ["--mode", "global"]
      : ["--replicas", String(settings.replicas)]),
    ...settings.ports.flatMap((port) => ["--publish", port]),
    ...settings.env.flatMap((value) => ["--env", value]),
    ...settings.networks.flatMap((value) => ["--network", value]),
    ...settings.constraints.flatMap((value) => ["--constraint", value]),
  ];
  return ["docker", "service", "create", ...flags, settings.image].map(shellQuote).join(" ");
}

function shellQuote(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** Parses `8080:80` or `8080:80/udp`. Throws an Error if the text is malformed. */
export function parsePort(text: string): object {
  const [, published, target, protocol = "tcp"] =
    /^(?:(\d{1,5}):)?(\d{1,5})(?:\/(tcp|udp|sctp))?$/.exec(text) ?? [];
  if (target === undefined)
    throw new Error(`invalid port "${text}": expected a format such as 8080:80 or 8080:80/udp`);
  return {
    Protocol: protocol,
    TargetPort: Number(target),
    PublishMode: "ingress",
    ...(published !== undefined && { PublishedPort: Number(published) }),
  };
}

export function proposeCreate(settings: ServiceInput): Proposal {
  const spec = {
    Name: settings.name,
    ...(settings.stack ? { Labels: { [stackLabel]: settings.stack } } : {}),
    TaskTemplate: {
      ContainerSpec: { Image: settings.image, Env: settings.env },
      Placement: { Constraints: settings.constraints },
      Networks: settings.networks.map((Target) => ({ Target })),
    },
    Mode:
      settings.replicas === null ? { Global: {} } : { Replicated: { Replicas: settings.replicas } },
    EndpointSpec: { Ports: settings.ports.map(parsePort) },
  };
  return {
    title: `Create ${settings.name || "a service"}`,
    prepare: async () => ({
      preview: [
        await previewPlacement(spec, settings.stack),
        h("p", null, "This is equivalent to running:"),
        h("pre", null, dockerCommand(settings)),
      ],
      action: "Create",
      async run() {
        const { ID, Warnings } = await apiRequest<{ ID: string; Warnings?: string[] | null }>(
          "POST",
          "/services/create",
          spec,
        );
        location.hash = `#/services/${ID}`;
        return Warnings ?? [];
      },
    }),
  };
}

interface TrialJson {
  readonly Nodes: readonly { readonly Name: string; readonly Tasks: number }[];
  readonly Waiting: readonly { readonly Tasks: number; readonly Reason: string }[];
}

/** Only admins may request a placement trial, so the service of another user is planned in its stack. */
async function previewPlacement(spec: object, stack = ""): Promise<ComponentChild> {
  if (stack !== "") {
    const body = { Services: [spec] };
    return planView(await apiRequest<PlanJson>("POST", `${stackApiPath(stack)}/plan`, body));
  }
  const { Nodes, Waiting } = await apiRequest<TrialJson>("POST", "/shoal/v1/placement/trial", spec);
  const items = Nodes.map(({ Name, Tasks }) =>
    h("li", null, `${plural(Tasks, "task")} on ${Name}`),
  );
  return [
    h("ul", null, items),
    Waiting.map(({ Tasks, Reason }) => unschedulableNotice(Tasks, Reason)),
  ];
}

interface Props {
  readonly overview: Overview;
  readonly propose: (proposal: Proposal) => void;
}
export class NewService extends Component<Props, { error: string }> {
  override state: { error: string } = { error: "" };
  readonly #form = createRef<HTMLFormElement>();

  #submit(event: Event): void {
    event.preventDefault();
    const form = this.#form.current;
    if (form === null) return;
    const values = new FormData(form);
    const text = (name: string) => String(values.get(name) ?? "").trim();
    const lines = (name: string) =>
      text(name)
        .split(/\s*\n\s*/)
        .filter((line) => line !== "");
    try {
      const ports = text("ports")
        .split(/[\s,]+/)
        .filter((port) => port !== "");
      for (const port of ports) parsePort(port);
      const stack = text("stack");
      const prefix = stack === "" || text("name").startsWith(`${stack}_`) ? "" : `${stack}_`;
      const settings: ServiceInput = {
        name: prefix + text("name"),
        stack,
        image: text("image"),
        replicas: text("mode") === "global" ? null : Number(text("replicas")),
        ports,
        env: lines("env"),
        networks: values.getAll("network").map(String),
        constraints: lines("constraints"),
      };
      this.setState({ error: "" });
      this.props.propose(proposeCreate(settings));
    } catch (error) {
      this.setState({ error: error instanceof Error ? error.message : String(error) });
    }
  }

  override render({ overview }: Props, { error }: { error: string }): ComponentChild {
    const networks = Object.values(overview.networks).filter((network) => !network.isIngress);
    return h(
      "form",
      { class: "new", ref: this.#form, onSubmit: (event: Event) => this.#submit(event) },
      [
        h("h1", null, "New service"),
        field(
          "Image",
          h("input", { name: "image", required: true, placeholder: "nginx:1.27", autofocus: true }),
        ),
        ...(hasRole("admin")
          ? [field("Name", h("input", { name: "name", placeholder: "generated if empty" }))]
          : [
              field(
                "Stack",
                h("input", {
                  name: "stack",
                  required: true,
                  placeholder: getIdentity()?.Stacks.join(", "),
                }),
              ),
              field("Name", h("input", { name: "name", required: true })),
            ]),
        field(
          "Mode",
          h("select", { name: "mode" }, [
            h("option", { value: "replicated" }, "Replicated (a fixed number of tasks)"),
            h("option", { value: "global" }, "Global (one task on each node)"),
          ]),
        ),
        field(
          "Tasks",
          h("input", { name: "replicas", type: "number", min: 0, required: true, defaultValue: 1 }),
        ),
        field("Published ports", h("input", { name: "ports", placeholder: "8080:80, 53:53/udp" })),
        field(
          "Environment variables (one per line)",
          h("textarea", { name: "env", rows: 3, placeholder: "KEY=VALUE" }),
        ),
        field(
          "Constraints (one per line)",
          h("textarea", { name: "constraints", rows: 2, placeholder: "node.role==worker" }),
        ),
        networks.length > 0 &&
          h("fieldset", null, [
            h("legend", null, "Networks"),
            ...networks.map((network) =>
              h("label", { class: "check" }, [
                h("input", { type: "checkbox", name: "network", value: network.name }),
                network.name,
              ]),
            ),
          ]),
        error !== "" && h("p", { class: "error", role: "alert" }, error),
        h("button", { class: "main" }, "Preview"),
      ],
    );
  }
}
