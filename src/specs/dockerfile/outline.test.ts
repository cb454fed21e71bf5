/** Verifies that the targets and outline of a Dockerfile match BuildKit's. */
import { expect, test } from "vitest";
import { buildOutline, listTargets } from "./outline.ts";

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

test("lists targets with their comments, and marks the last as the default", () => {
  expect(listTargets(text).map(({ first, last, ...target }) => [first, target])).toEqual([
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

test("an outline lists the arguments of the required stages with the user's values", () => {
  const { args, secrets, agents } = buildOutline(text, "", new Map([["KIND", "big"]]), new Map());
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

test("an outline of a named target covers only that target", () => {
  const { name, description, args } = buildOutline(text, "other", new Map(), new Map());
  expect([name, description]).toEqual(["other", ""]);
  expect(args.map(({ name }) => name)).toEqual(["UNUSED"]);
});
