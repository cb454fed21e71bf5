/** Goal: a Dockerfile tells its targets and what they can be given, as BuildKit has it. */
import { expect, test } from "vitest";
import { outlineOf, targetsOf } from "./outline.ts";

const text = `ARG VERSION=1
# UNUSED is for another stage
ARG UNUSED=x
ARG IMAGE=alpine:\${VERSION}
# base has the tools
FROM \${IMAGE} AS base
# KIND says what is made
# and more
ARG KIND
RUN --mount=type=secret,id=key,required --mount=type=ssh make

FROM base:\${UNUSED} AS other
# not right before it

FROM base
ARG KIND=small
RUN --mount=type=secret,target=/run/secrets/late cat /run/secrets/late
`;

test("targets have their comments; the last one is the default", () => {
  expect(targetsOf(text).map(({ first, last, ...target }) => [first, target])).toEqual([
    [
      6,
      {
        name: "base",
        isDefault: false,
        description: "has the tools",
        base: `\${IMAGE}`,
        platform: null,
      },
    ],
    [
      12,
      {
        name: "other",
        isDefault: false,
        description: "",
        base: `base:\${UNUSED}`,
        platform: null,
      },
    ],
    [15, { name: "", isDefault: true, description: "", base: "base", platform: null }],
  ]);
});

test("an outline has the arguments of the stages that the target needs, with what the user gave", () => {
  const { args, secrets, agents } = outlineOf(text, "", new Map([["KIND", "big"]]), new Map());
  expect(args.map(({ name, value, description }) => [name, value, description])).toEqual([
    ["VERSION", "1", ""],
    ["IMAGE", "alpine:1", ""],
    ["KIND", "big", "says what is made"],
  ]);
  expect(secrets.map(({ name, isRequired }) => [name, isRequired])).toEqual([
    ["key", true],
    ["late", false],
  ]);
  expect(agents.map(({ name, isRequired }) => [name, isRequired])).toEqual([["default", false]]);
});

test("an outline of a named target is of that one alone", () => {
  const { name, description, args } = outlineOf(text, "other", new Map(), new Map());
  expect([name, description]).toEqual(["other", ""]);
  expect(args.map(({ name }) => name)).toEqual(["UNUSED"]);
});
