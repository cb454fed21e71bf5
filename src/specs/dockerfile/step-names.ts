/** Names the build steps that change files, in BuildKit's format: `[build 2/5] RUN make`. */
import type { Instruction } from "./instructions.ts";
import type { Stage } from "./stages.ts";

const layerKinds = new Set(["run", "copy", "add", "workdir"]);

/**
 * Returns the step names, keyed by instruction, or by stage for FROM. `getBaseImage` returns a
 * stage's base image, or null if it has none.
 */
export function stepNames(
  stages: readonly Stage[],
  isSingleStage: boolean,
  getBaseImage: (stage: Stage) => string | null,
): ReadonlyMap<Instruction | Stage, string> {
  const names = new Map<Instruction | Stage, string>();
  for (const stage of stages) {
    const image = getBaseImage(stage);
    const steps = stage.instructions.filter(({ kind }) => layerKinds.has(kind));
    const total = steps.length + (image === null ? 0 : 1);
    const prefix = isSingleStage ? "" : `${stage.name || `stage-${stage.index}`} `;
    let stepNumber = 0;
    const name = (text: string) => {
      const number = String(++stepNumber).padStart(String(total).length);
      return `[${prefix}${number}/${total}] ${text}`;
    };
    if (image !== null) names.set(stage, name(`FROM ${image}`));
    for (const step of steps) names.set(step, name(formatInstruction(step)));
  }
  return names;
}

/**
 * Formats an instruction on one line. For RUN with a heredoc, the first line of the script is
 * appended.
 */
function formatInstruction(instruction: Instruction): string {
  const text = instruction.text.replace(/^\S+/, (name) => name.toUpperCase());
  if (instruction.kind !== "run" || !text.includes("<<")) return text;
  const { script, command } = instruction;
  const body = script?.text ?? (command.kind === "shell" ? command.text : "");
  const [firstLine = "", ...remainingLines] = body.trim().split("\n");
  return `${text} (${firstLine}${remainingLines.length > 0 ? "..." : ""})`;
}
