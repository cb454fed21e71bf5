/** Shows the output of a stack's builds and release steps, also while they run. */
import { Component, type ComponentChild, h } from "preact";
import type { BuildJson, BuildListJson } from "../../features/builds/model/build-log.ts";
import type { RevisionDetailsJson } from "../../features/stacks/model/stack-plan.ts";
import { ApiError, apiRequest, requireSuccess } from "./engine.ts";
import { formatLogTime } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { stripEscapes } from "./log-lines.ts";
import { keptLinesMax, LogResults } from "./log-records.ts";
import { warningList } from "./plan-view.ts";
import { request } from "./session.ts";
import { stackApiPath } from "./stack-proposals.ts";

const intervalMs = 5_000;
const truncationNotice = "Only the end of the output is shown.";
const failedStates = ["failed", "rejected", "interrupted"];

interface Props {
  readonly title: string;
  readonly state: string;
  readonly load: () => Promise<{ readonly text: string; readonly warnings: readonly string[] }>;
}

/** Loads the output only while it is open. It opens itself for what runs or has failed. */
class Output extends Component<Props, { isOpen?: boolean }> {
  override render({ title, state, load }: Props): ComponentChild {
    const hasFailed = failedStates.includes(state);
    const { isOpen = hasFailed || state === "running" } = this.state;
    const severity = hasFailed
      ? "problem"
      : ["succeeded", "complete"].includes(state)
        ? "ok"
        : "notice";
    const onToggle = ({ target }: Event) =>
      this.setState({ isOpen: (target as HTMLDetailsElement).open });
    return h("details", { class: "run", open: isOpen, onToggle }, [
      h("summary", null, [h("span", { class: `state ${severity}` }, state), ` ${title}`]),
      isOpen &&
        loader("output", {
          load,
          dependencies: [state],
          isExpensive: true,
          ...(state === "running" && { intervalMs }),
          render: ({ text, warnings }) => [
            warningList(warnings),
            h("pre", { class: "output", tabIndex: 0 }, text || "There is no output."),
          ],
        }),
    ]);
  }
}

/** Renders nothing if `select` returns no build. It gets the newest one first. */
export function buildsSection(
  stack: string,
  select: (builds: readonly BuildJson[]) => readonly BuildJson[],
  showsWarnings = true,
): ComponentChild {
  if (!hasRole("operator")) return null;
  const path = `${stackApiPath(stack)}/builds`;
  const renderBuild = ({ ID, Name, State, StartedAt }: BuildJson) =>
    h(Output, {
      key: ID,
      title: `${Name}, started ${formatLogTime(StartedAt)}`,
      state: State,
      async load() {
        const { Output = "", IsTruncated } = await apiRequest<BuildJson>("GET", `${path}/${ID}`);
        const text = Output.split("\n").map(stripEscapes).join("\n");
        return { text, warnings: IsTruncated ? [truncationNotice] : [] };
      },
    });
  return loader("builds", {
    load: () =>
      apiRequest<BuildListJson>("GET", path).catch((error: unknown) => {
        if (error instanceof ApiError && error.status === 404) return { Builds: [], Warnings: [] };
        throw error;
      }),
    intervalMs,
    isQuiet: true,
    render({ Builds, Warnings }) {
      const items = select(Builds).map(renderBuild);
      return [
        items.length > 0 &&
          h("section", { "aria-label": "Builds" }, [h("h2", null, "Builds"), items]),
        showsWarnings && warningList(Warnings),
      ];
    },
  });
}

export function stepsSection(stack: string, steps: RevisionDetailsJson["Steps"]): ComponentChild {
  if (steps.length === 0) return null;
  return h("section", { "aria-label": "Release steps" }, [
    h("h2", null, "Release steps and jobs"),
    steps.map(({ TaskID, Name, State }) =>
      h(Output, { key: TaskID, title: Name, state: State, load: () => readTask(stack, TaskID) }),
    ),
  ]);
}

async function readTask(stack: string, task: string): ReturnType<Props["load"]> {
  const path = linkWithQuery("/api/shoal/v1/logs", { stack, task, tail: String(keptLinesMax) });
  const response = await requireSuccess(await request(path, {}));
  const results = new LogResults();
  results.push(new Uint8Array(await response.arrayBuffer()));
  const { lines, receivedLines, warnings, isComplete } = results;
  if (!isComplete) warnings.add("The connection ended early, so lines may be missing.");
  if (receivedLines >= keptLinesMax || receivedLines > lines.length) warnings.add(truncationNotice);
  return { text: lines.map(({ Text }) => Text).join("\n"), warnings: [...warnings] };
}
