/** Renders a stack's latest deployment if it is in progress, was undone, or has left services behind. */
import { type ComponentChild, h } from "preact";
import { describeSnapshots, phaseTexts } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import type { Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import { proposeStackAbort, stackApiPath } from "./stack-proposals.ts";

const intervalMs = 3_000;

export function deploymentSection(name: string, propose: Propose): ComponentChild {
  return loader(`deployment/${name}`, {
    // A stack that has just been removed has no history, which the list of its services shows.
    load: () => apiRequest<RevisionJson[]>("GET", `${stackApiPath(name)}/history`).catch(() => []),
    intervalMs,
    isQuiet: true,
    render(revisions) {
      const notices = describe(revisions);
      const abort = () => propose(proposeStackAbort(name));
      return (
        notices.length > 0 &&
        h("section", { "aria-label": "Deployment" }, [
          warningList(notices),
          revisions.at(-1)?.Advice !== undefined &&
            hasRole("deployer") &&
            h("p", { class: "controls" }, h("button", { class: "bad", onClick: abort }, "Abort")),
        ])
      );
    },
  });
}

function describe(revisions: readonly RevisionJson[]): readonly string[] {
  const { Revision, Rollout: rollout, Advice, Details } = revisions.at(-1) ?? {};
  const undone = rollout?.IsRestoration ? revisions.at(-2) : undefined;
  if (undone?.Rollout !== undefined) {
    const { Message, Snapshots } = undone.Rollout;
    const outcome = rollout?.RestoreError
      ? `could not be undone (${rollout.RestoreError})`
      : "was undone";
    return [`Revision ${undone.Revision} ${outcome}: ${Message}`, ...describeSnapshots(Snapshots)];
  }
  const [, activity] = phaseTexts.find(([phase]) => phase === rollout?.Phase) ?? [];
  if (activity !== undefined) return [`Revision ${Revision} is being deployed: ${activity}.`];
  if (Advice === undefined && rollout?.Phase !== "failed") return [];
  return [`Revision ${Revision} has failed (${Details}). ${Advice ?? ""}`];
}
