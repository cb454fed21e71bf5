/** Lists the quotas of stacks with their usage, and lets admins set and remove them. */
import { type ComponentChild, h } from "preact";
import type { Proposal, Propose } from "./dialog.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { formatBytes, formatCpus } from "./format.ts";
import { field, onSubmit } from "./forms.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { meter } from "./meter.ts";
import { stackLink } from "./stack-proposals.ts";
import { table } from "./table.ts";

type Resource = "NanoCPUs" | "MemoryBytes" | "Tasks";
interface QuotaJson {
  readonly Stack: string;
  readonly Limits: Readonly<Record<Resource, number | null>>;
  readonly Usage: Readonly<Record<Resource, number>>;
}

const quotasPath = "/shoal/v1/quotas";
const refreshIntervalMs = 5_000;
/** `scale` converts the number in the form to the API's unit. */
const resources = [
  { key: "NanoCPUs", label: "CPUs", unit: "", scale: 1e9, format: formatCpus },
  { key: "MemoryBytes", label: "Memory", unit: " in GiB", scale: 1024 ** 3, format: formatBytes },
  { key: "Tasks", label: "Tasks", unit: "", scale: 1, format: String },
] as const;
const labels = resources.map(({ label }) => label);

function loadQuotas(
  render: (quotas: QuotaJson[]) => ComponentChild,
  isQuiet = false,
): ComponentChild {
  const load = () => apiRequest<QuotaJson[]>("GET", quotasPath);
  return loader("quotas", { load, render, isQuiet, intervalMs: refreshIntervalMs });
}

function usageCells({ Limits, Usage }: QuotaJson): readonly ComponentChild[] {
  return resources.map(({ key, format }) => {
    const [used, limit] = [Usage[key], Limits[key]];
    if (limit === null) return `${format(used)} (no limit)`;
    return meter(limit === 0 ? 1 : used / limit, `${format(used)} of ${format(limit)}`);
  });
}

export function quotasSection(propose: Propose): ComponentChild {
  const isAdmin = hasRole("admin");
  const toRow = (quota: QuotaJson) => {
    const onClick = () => propose(proposeQuotaRemoval(quota.Stack));
    const cells = [
      quota.Stack.endsWith("*")
        ? quota.Stack
        : h("a", { href: stackLink(quota.Stack) }, quota.Stack),
      ...usageCells(quota),
      isAdmin && h("button", { class: "bad", onClick }, "Remove"),
    ];
    return { key: quota.Stack, cells };
  };
  return [
    loadQuotas((quotas) =>
      quotas.length === 0
        ? emptyState("No stack has a quota. An admin sets one with `shoal quota set`.")
        : table(["Stack", ...labels, ""], quotas.map(toRow)),
    ),
    isAdmin && [h("h2", null, "Set a quota"), quotaForm(propose)],
  ];
}

/** Renders the stack's own quota and those of the patterns that it matches, if there are any. */
export function stackQuota(name: string): ComponentChild {
  return loadQuotas((quotas) => {
    const rows = quotas
      .filter(({ Stack }) =>
        Stack.endsWith("*") ? name.startsWith(Stack.slice(0, -1)) : Stack === name,
      )
      .map((quota) => ({ key: quota.Stack, cells: [quota.Stack, ...usageCells(quota)] }));
    return rows.length > 0 && [h("h2", null, "Quota"), table(["Stack", ...labels], rows)];
  }, true);
}

function quotaForm(propose: Propose): ComponentChild {
  const submit = onSubmit((values, form) => propose(proposeQuota(values, () => form.reset())));
  return h("form", { class: "fields", onSubmit: submit }, [
    field("Stack", h("input", { name: "stack", required: true, placeholder: "shop or shop-pr-*" })),
    resources.map(({ key, label, unit, scale }) =>
      field(
        label + unit,
        h("input", { name: key, type: "number", min: 0, step: scale === 1 ? 1 : "any" }),
      ),
    ),
    h("button", null, "Set quota"),
  ]);
}

function proposeQuota(values: Readonly<Record<string, string>>, onSet: () => void): Proposal {
  const { stack = "" } = values;
  const limits = resources
    .filter(({ key }) => values[key] !== "")
    .map((resource) => ({
      ...resource,
      amount: Math.round(Number(values[resource.key]) * resource.scale),
    }));
  return {
    title: `Set the quota of ${stack}`,
    async prepare() {
      if (limits.length === 0) throw new Error("Enter at least one limit.");
      const items = limits.map(({ label, format, amount }) =>
        h("li", null, `${label}: ${format(amount)}`),
      );
      const effect =
        "The other limits remain. Changes that would exceed the quota are refused, but no task is stopped.";
      return {
        preview: [h("ul", null, items), h("p", null, effect)],
        action: "Set quota",
        async run() {
          const body = Object.fromEntries(limits.map(({ key, amount }) => [key, amount]));
          const path = `${quotasPath}/${encodeURIComponent(stack)}`;
          const { Warnings } = await apiRequest<{ Warnings: string[] }>("POST", path, body);
          onSet();
          return Warnings;
        },
      };
    },
  };
}

function proposeQuotaRemoval(stack: string): Proposal {
  return {
    title: `Remove the quota of ${stack}`,
    prepare: async () => ({
      preview:
        "Unless another quota applies, the services can then use any amount of CPU and memory, and any number of tasks.",
      action: "Remove",
      isDangerous: true,
      async run() {
        await apiRequest("DELETE", `${quotasPath}/${encodeURIComponent(stack)}`);
      },
    }),
  };
}
