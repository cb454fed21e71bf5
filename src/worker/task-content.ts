/** The content of a task's container beside its image: its spec with templates expanded, its secrets and its configs. */
import type { ContainerFile } from "../engine/containers/records.ts";
import { failure } from "../lib/errors.ts";
import { TemplateError, templateBudget } from "../lib/go-template-limits.ts";
import { expandContainerSpec, expandFile, type TemplateNode } from "../model/expand.ts";
import type { Secret } from "../model/secret.ts";
import type { FileReference } from "../model/task.ts";
import type { AssignedTask } from "../wire/session.ts";
import type { AssignmentState } from "./assignments.ts";

export interface TaskContent {
  /** Its container's spec holds no template any more. */
  readonly task: AssignedTask;
  /**
   * Secrets and configs. Throws ShoalError("unavailable") while one may still come: they are in no node's database, so after a restart
   * a manager has to send them again; ("not-found") when the managers have none.
   */
  readonly files: () => readonly ContainerFile[];
}
type HeldFiles = Pick<AssignmentState, "secrets" | "configs" | "isTold">;
type FileNoun = "secret" | "config";

const directories: Readonly<Record<FileNoun, string>> = { secret: "/run/secrets", config: "" };

/** The content of a task on this node. Throws ShoalError("invalid") for a template that names what the task has not. */
export function contentOf(
  task: AssignedTask,
  held: () => HeldFiles,
  node: TemplateNode,
): TaskContent {
  const container = expandContainerSpec(task.spec.container, task, node);
  const expanded = { ...task, spec: { ...task.spec, container } };
  return { task: expanded, files: () => filesOf(expanded, held(), node) };
}

function filesOf(
  task: AssignedTask,
  held: HeldFiles,
  node: TemplateNode,
): readonly ContainerFile[] {
  const { secrets, configs, env } = task.spec.container;
  const references = { secret: secrets, config: configs };
  const dataOf = (noun: FileNoun, reference: FileReference) =>
    Buffer.from(rowOf(noun, reference, held).spec.data, "base64");
  const byTarget = (noun: FileNoun) => {
    const targets = new Map(references[noun].toReversed().map((one) => [one.file.name, one]));
    return (target: string) => {
      const reference = targets.get(target);
      if (reference === undefined) throw new TemplateError(`${noun} target ${target} not found`);
      return dataOf(noun, reference).toString();
    };
  };
  const variables = new Map(env.toReversed().map((entry) => [entry.split("=", 1)[0], entry]));
  const budget = templateBudget();
  const functions = {
    secret: byTarget("secret"),
    config: byTarget("config"),
    env: (name: string) => variables.get(name)?.slice(name.length + 1) ?? "",
  };
  const read = (noun: FileNoun) =>
    references[noun].map((reference): ContainerFile => {
      const { name, file } = reference;
      const data = dataOf(noun, reference);
      const isTemplate = rowOf(noun, reference, held).spec.templating !== null;
      return {
        target: file.name.startsWith("/") ? file.name : `${directories[noun]}/${file.name}`,
        content: isTemplate
          ? Buffer.from(
              expandFile(`${noun} ${name}`, data.toString(), task, node, functions, budget),
            )
          : data,
        uid: Number(file.uid),
        gid: Number(file.gid),
        mode: file.mode,
      };
    });
  return [...read("secret"), ...read("config")];
}

function rowOf(noun: FileNoun, { id, name }: FileReference, held: HeldFiles): Secret {
  const row = held[`${noun}s`].get(id);
  if (row !== undefined) return row;
  if (held.isTold) throw failure("not-found", `${noun} not found: ${name}`);
  throw failure(
    "unavailable",
    `waiting for a manager to send ${noun} ${name}: nodes keep it in memory alone, and this one was restarted`,
  );
}
