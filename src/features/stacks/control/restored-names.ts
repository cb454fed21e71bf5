/**
 * Gives the name of a renewed secret or config back to the content that a rollback has restored.
 * Otherwise a new service would get the content that the stack has rejected.
 */
import { ShoalError } from "../../../lib/errors.ts";
import { toRetiredName } from "../../../manager/control/renew-file.ts";
import { hooksOf } from "../../../manager/hooks.ts";
import type { Secret } from "../../../model/secret.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { FileReference } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import type { StepContext } from "./deployment-steps.ts";
import { checkWrite } from "./rehearsal.ts";

type Noun = "secret" | "config";

/** Both rows of a name. `holder` has the name and the newer content. */
interface Exchange {
  readonly noun: Noun;
  readonly restored: Secret;
  readonly holder: Secret;
}

export function restoreFileNames(
  view: View,
  stack: string,
  { user, now }: Pick<StepContext, "user" | "now">,
): { readonly group: ActionGroup; readonly warnings: readonly string[] } {
  const candidates = listExchanges(view, stack);
  let exchanges = candidates.filter((one) => mayExchange(view, stack, one, candidates));
  let group = exchange(view, exchanges);
  try {
    checkWrite(view, group, user, now);
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    [exchanges, group] = [[], []];
  }
  const warnings = candidates
    .filter((one) => !exchanges.includes(one))
    .map(
      ({ noun, restored, holder }) =>
        `${noun} ${holder.spec.name} keeps its newer content, because it is used or owned outside the restored services; stack ${stack} runs with the earlier content, which is named ${restored.spec.name}`,
    );
  const notices = exchanges.map(
    ({ noun, holder }) =>
      `${noun} ${holder.spec.name} has its earlier content again; the newer one is named ${toRetiredName(holder)}`,
  );
  return { group, warnings: [...notices, ...warnings] };
}

/** Names the files whose content is newer than the one that the stack's services have. */
export function listRejectedFiles(view: View, stack: string): readonly string[] {
  return listExchanges(view, stack).map(({ noun, holder }) => `${noun} ${holder.spec.name}`);
}

function listExchanges(view: View, stack: string): readonly Exchange[] {
  const services = [...view.table("services").by("stack", stack)];
  return (["secret", "config"] as const).flatMap((noun) => {
    const table = view.table(`${noun}s`);
    const ids = services.flatMap(({ spec }) => spec.task.container[`${noun}s`].map(({ id }) => id));
    return [...new Set(ids)].flatMap((id) => {
      const restored = table.get(id);
      const [holder] = table.by("name", restored?.contentOf?.toLowerCase() ?? "");
      return restored === undefined || holder === undefined ? [] : [{ noun, restored, holder }];
    });
  });
}

/** A job follows the name without running again, but no other service is restarted for it. */
function mayExchange(view: View, stack: string, one: Exchange, all: readonly Exchange[]): boolean {
  const { noun, holder } = one;
  const hooks = noun === "secret" ? hooksOf(view, "admission") : [];
  return (
    getStack(holder.spec.labels) === stack &&
    all.every((other) => other === one || other.holder !== holder) &&
    [...view.table("services").by(noun, holder.id)].every(({ spec }) => isJob(spec)) &&
    hooks.every((hook) => [...(hook.listSecretUsers?.(view, holder) ?? [])].length === 0)
  );
}

function exchange(view: View, exchanges: readonly Exchange[]): ActionGroup {
  const files: Action[] = [];
  const services = new Set<Service>();
  const targets = new Map<string, Pick<FileReference, "id" | "name">>();
  for (const { noun, restored, holder } of exchanges) {
    const { name } = holder.spec;
    const retired = { spec: { ...holder.spec, name: toRetiredName(holder) }, contentOf: name };
    const { contentOf: _, ...current } = restored;
    files.push(
      updateRow(`${noun}s`, holder, retired),
      updateRow(`${noun}s`, current, { spec: { ...restored.spec, name } }),
    );
    for (const { id } of [restored, holder]) {
      targets.set(id, { id: restored.id, name });
      for (const service of view.table("services").by(noun, id)) services.add(service);
    }
  }
  const follow = (references: readonly FileReference[]) =>
    references.map((reference) => ({ ...reference, ...targets.get(reference.id) }));
  // The spec version stays, because no task must be replaced, and a rollback in progress depends on it.
  const renamed = [...services].map((service) => {
    const { task } = service.spec;
    const { secrets, configs } = task.container;
    const container = { ...task.container, secrets: follow(secrets), configs: follow(configs) };
    return updateRow("services", service, {
      spec: { ...service.spec, task: { ...task, container } },
    });
  });
  return [...files, ...renamed];
}
