/** Names of the steps of a build that change files, as BuildKit has them: `[build 2/5] RUN make`. */
import type { Instruction } from "./instructions.ts";
import type { Stage } from "./stages.ts";

const layered = new Set(["run", "copy", "add", "workdir"]);

/** By the instruction, or the stage for its FROM. `imageOf` says the image that a stage begins with; null: none. */
export function stepNames(
  stages: readonly Stage[],
  isAlone: boolean,
  imageOf: (stage: Stage) => string | null,
): ReadonlyMap<Instruction | Stage, string> {
  const names = new Map<Instruction | Stage, string>();
  for (const stage of stages) {
    const image = imageOf(stage);
    const steps = stage.instructions.filter(({ kind }) => layered.has(kind));
    const total = steps.length + (image === null ? 0 : 1);
    const prefix = isAlone ? "" : `${stage.name || `stage-${stage.index}`} `;
    let at = 0;
    const name = (text: string) => {
      const number = String(++at).padStart(String(total).length);
      return `[${prefix}${number}/${total}] ${text}`;
    };
    if (image !== null) names.set(stage, name(`FROM ${image}`));
    for (const step of steps) names.set(step, name(textOf(step)));
  }
  return names;
}

/** The instruction in one line; of a text that stands in the Dockerfile its begin. */
function textOf(instruction: Instruction): string {
  const text = instruction.text.replace(/^\S+/, (name) => name.toUpperCase());
  if (instruction.kind !== "run" || !text.includes("<<")) return text;
  const { script, command } = instruction;
  const whole = script?.text ?? (command.kind === "shell" ? command.text : "");
  const [first = "", ...more] = whole.trim().split("\n");
  return `${text} (${first}${more.length > 0 ? "..." : ""})`;
}
