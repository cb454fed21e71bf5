/** Converts between the key `pre_start` of a service and the label `shoal.pre_start`. */
import { errorMessage } from "../../../lib/errors.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import {
  formatReleaseSteps,
  type ReleaseStep,
  releaseSteps,
  releaseStepsMax,
} from "../../../model/release-steps.ts";
import type { Labels } from "../../../model/stored.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import { normalizeImageReference } from "../../../specs/service-values.ts";
import { type Environment, getVariable } from "./substitute.ts";
import { type Dict, YamlNode } from "./yaml-node.ts";

/** Reads one step of a file into the form that the label stores. Throws `invalid`. */
export function readStep(step: YamlNode, variables: Environment): ReleaseStep {
  if (step.child("privileged").boolean()) {
    throw step
      .child("privileged")
      .invalid(": a release step cannot be privileged; add cap_add to the service instead");
  }
  if (step.child("per_replica").boolean()) {
    throw step
      .child("per_replica")
      .invalid(
        ": a release step runs once for the service; remove the key, or run the command in the service's entrypoint",
      );
  }
  const [command, image] = [readCommand(step.child("command")), readImage(step.child("image"))];
  if (command.length === 0 && image === "") {
    throw step.invalid(": a release step needs a command or an image");
  }
  const [user, directory] = [step.child("user").text(), step.child("working_dir").text()];
  const environment = readEnvironment(step.child("environment"), variables);
  return {
    ...(command.length > 0 && { command }),
    ...(image !== "" && { image }),
    ...(user !== "" && { user }),
    ...(directory !== "" && { working_dir: directory }),
    ...(environment.length > 0 && { environment }),
  };
}

function readCommand(command: YamlNode): readonly string[] {
  try {
    return command.commandArgs();
  } catch (error) {
    throw command.invalid(`: ${errorMessage(error)}`);
  }
}

function readImage(node: YamlNode): string {
  const image = node.text();
  try {
    if (!/^([0-9a-f]{64})?$/.test(image)) parseReference(image);
  } catch (error) {
    throw node.invalid(`: invalid image reference: ${errorMessage(error)}`);
  }
  return normalizeImageReference(image);
}

/** A variable without a value takes the caller's value. If there is none, the service's applies. */
function readEnvironment(node: YamlNode, variables: Environment): readonly string[] {
  const entries = Array.isArray(node.value)
    ? node.stringList().map((entry) => entry.split(/=(.*)/s))
    : node.entries().map(([name, value]) => (value.isSet ? [name, value.text()] : [name]));
  const values = new Map(
    entries.map(([name = "", value]) => [name, value ?? getVariable(variables, name)]),
  );
  if (values.has("")) throw node.invalid(": a variable has no name");
  return [...values]
    .flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${value}`]))
    .sort();
}

/** Appends the steps of a later definition. As in Docker Compose, it repeats no step. */
export function mergeSteps(base: readonly unknown[], override: readonly unknown[]): unknown[] {
  const known = new Set(base.map((step) => JSON.stringify(step)));
  const added = new Map(override.map((step) => [JSON.stringify(step), step]));
  return [...base, ...[...added].filter(([text]) => !known.has(text)).map(([, step]) => step)];
}

/** Returns the label for the steps of a merged service. Throws `invalid`. */
export function releaseStepLabels(service: YamlNode): Labels {
  const [node, deploy] = [service.child("pre_start"), service.child("deploy")];
  const steps = node.list().map(({ value }) => value as ReleaseStep);
  if (steps.length === 0) return {};
  const { key } = shoalLabels.preStart;
  if (labelText(shoalLabels.preStart, deploy.child("labels").map()) !== undefined) {
    throw node.invalid(`: the service also has the label ${key}; remove one of them`);
  }
  if (steps.length > releaseStepsMax) {
    throw node.invalid(
      `: the service has ${steps.length} release steps, and the limit is ${releaseStepsMax}; combine steps in a script`,
    );
  }
  if (deploy.child("mode").text().endsWith("-job")) {
    throw node.invalid(
      ": a job cannot have release steps; add them to the job's command, or to a service that the job depends on",
    );
  }
  return { [key]: formatReleaseSteps(steps) };
}

/**
 * Returns the value of `pre_start` that a deployment converts to exactly this label, or null if
 * there is none. Any other text of the label would count as a change, and run the steps again.
 */
export function describeSteps(labels: Labels): readonly Dict[] | null {
  const text = labels[shoalLabels.preStart.key] ?? "";
  const steps = releaseSteps.parse(text) ?? [];
  try {
    const restored = new YamlNode(steps, "").list().map((step) => readStep(step, null));
    if (steps.length === 0 || formatReleaseSteps(restored) !== text) return null;
  } catch {
    return null;
  }
  return steps.map(({ environment, ...step }) => ({
    ...step,
    ...(environment !== undefined && {
      environment: Object.fromEntries(environment.map((entry) => entry.split(/=(.*)/s))),
    }),
  }));
}
