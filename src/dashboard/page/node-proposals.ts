/** Changes the availability or the labels of a node. The preview of a drain comes from the manager's simulation. */
import { type ComponentChild, h } from "preact";
import { describeLoss, type ReviewJson } from "../../features/stacks/model/loss.ts";
import type { Proposal } from "./dialog.ts";
import { apiRequest, type NodeJson } from "./engine.ts";
import { compareNames, plural } from "./format.ts";
import type { NodeRow, Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { table } from "./table.ts";

export type Availability = "active" | "pause" | "drain";

interface TaskForecastJson {
  readonly Name: string;
  readonly From: string;
  readonly To: string | null;
  readonly Reason: string;
  readonly Volumes: readonly string[];
}

const effects = {
  pause: "Existing tasks keep running, but no new tasks are scheduled on this node.",
  active: "New tasks can be scheduled on this node. Tasks on other nodes are not moved.",
};

export function proposeAvailability(
  node: NodeRow,
  availability: Availability,
  overview: Overview,
): Proposal {
  const isDrain = availability === "drain";
  return {
    title: `Set ${node.name} to ${availability}`,
    prepare: async () => ({
      preview: isDrain ? await previewDrain(node, overview) : effects[availability],
      action: isDrain ? "Drain" : "Change",
      isDangerous: isDrain,
      run: () => updateNode(node, (spec) => ({ ...spec, Availability: availability })),
    }),
  };
}

/** A null value removes the label. */
export function proposeLabel(node: NodeRow, key: string, value: string | null): Proposal {
  const change = value === null ? `Remove label ${key} from` : `Set label ${key}=${value} on`;
  const withLabel = (spec: NodeJson["Spec"]) => {
    const others = Object.entries(spec.Labels ?? {}).filter(([name]) => name !== key);
    const Labels = Object.fromEntries(value === null ? others : [...others, [key, value]]);
    return { ...spec, Labels };
  };
  return {
    title: `${change} ${node.name}`,
    async prepare() {
      const { Spec } = await apiRequest<NodeJson>("GET", `/nodes/${node.id}`);
      const { Warnings, Losses } = await apiRequest<ReviewJson>("POST", "/shoal/v1/nodes/review", {
        Nodes: [{ ID: node.id, Spec: withLabel(Spec) }],
      });
      const effect =
        "Tasks on this node are stopped if it does not meet their constraints afterward. They are replaced only if another node does.";
      return {
        preview: [h("p", null, effect), warningList([...Warnings, ...Losses.map(describeLoss)])],
        action: value === null ? "Remove" : "Set label",
        isDangerous: Object.hasOwn(node.labels, key) || Losses.length > 0,
        run: () => updateNode(node, withLabel),
      };
    },
  };
}

async function updateNode(
  { id }: NodeRow,
  change: (spec: NodeJson["Spec"]) => NodeJson["Spec"],
): Promise<undefined> {
  const { Spec, Version } = await apiRequest<NodeJson>("GET", `/nodes/${id}`);
  await apiRequest("POST", `/nodes/${id}/update?version=${Version.Index}`, change(Spec));
}

async function previewDrain(node: NodeRow, { nodes }: Overview): Promise<ComponentChild> {
  const path = `/shoal/v1/nodes/forecast?drain=${node.id}`;
  const { Tasks: tasks } = await apiRequest<{ Tasks: TaskForecastJson[] }>("GET", path);
  if (tasks.length === 0) return "There are no tasks on this node.";
  const rows = tasks
    .sort((a, b) => compareNames(a.Name, b.Name))
    .map(({ Name, To, Reason, Volumes }) => ({
      key: Name,
      cells: [
        Name,
        To === null
          ? h("span", { class: "short" }, `none: ${Reason}`)
          : `on ${nodes[To]?.name ?? To}`,
        Volumes.join(", "),
      ],
    }));
  const own = tasks.filter(({ From }) => From === node.id);
  const replaced = own.filter(({ To }) => To !== null).length;
  const evicted = tasks.length - own.length;
  const evictions = evicted === 0 ? "" : ` It would evict ${plural(evicted, "task")} for them.`;
  return [
    h(
      "p",
      null,
      `This node has ${plural(own.length, "task")}. The scheduler would replace ${replaced} on other nodes.${evictions}`,
    ),
    table(["Task", "Replacement", "Volumes left behind"], rows),
  ];
}
