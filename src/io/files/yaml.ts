/** YAML of users, as docker's stack files have it: merge keys, and numbers that begin with 0 are octal. */
import { parse, type ScalarTag } from "yaml";
import { failure, messageOf } from "../../lib/errors.ts";

const octal: ScalarTag = {
  tag: "tag:yaml.org,2002:int",
  default: true,
  test: /^0[0-7]+$/,
  resolve: (text) => Number.parseInt(text, 8),
};

/** Throws ShoalError("invalid") with the line that is wrong. */
export function readYaml(text: string): unknown {
  try {
    return parse(text, { merge: true, customTags: (tags) => [octal, ...tags] });
  } catch (error) {
    throw failure("invalid", `the file is no YAML: ${messageOf(error)}`, error);
  }
}
