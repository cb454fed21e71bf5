/** The label that gives tasks access to the API. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import type * as parse from "../../../model/label-parsers.ts";

const taskApi: parse.LabelParser<string> = {
  expected: "discover or user:NAME",
  parse: (value) =>
    /^(discover|user:[a-z0-9][a-z0-9_.@-]{0,63})$/.test(value) ? value : undefined,
};

export const api: LabelDefinition<string | null> = label({
  key: "shoal.api",
  parser: taskApi,
  default: null,
  targets: ["service"],
  change: "replaces-task",
  level: featureLevels.accessControl,
  withOlderManager: "refused",
  nodeLevel: featureLevels.accessControl,
  access: "checked",
  values: "`discover`, or user:NAME such as `user:ci`",
  effect: "Gives each task [a Docker socket with limited rights](task-socket.md), on workers too.",
});
