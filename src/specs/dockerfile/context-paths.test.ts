/**
 * Table tests of which context files a Dockerfile needs, and of the BuildKit-style names of its
 * steps.
 */
import { expect, test } from "vitest";
import { contextPaths } from "./context-paths.ts";
import { readDockerfile } from "./stages.ts";
import { stepNames } from "./step-names.ts";

const stagesOf = (text: string) => readDockerfile(text).stages;

test.each([
  ["COPY a ./b/ /x\nADD c* https://h/f /y/", ["a", "b", "c*"]],
  ["COPY --from=s a /x\nRUN true", []],
  ["RUN --mount=type=bind,source=d,target=/d ls\nRUN --mount=type=cache,target=/c ls", ["d"]],
  ["RUN --mount=type=tmpfs,target=/t ls\nCOPY a/b c/d* e* /x/", ["a/b", "c", "e*"]],
  ["COPY <<E /x\nt\nE", []],
  ["COPY . /x", null],
  ["COPY a /x\nCOPY $A /y", null],
  ["RUN --mount=target=/c ls /c", null],
])("%j reads %j", (lines, wanted) => {
  const instructions = stagesOf(`FROM a\n${lines}`).flatMap((stage) => stage.instructions);
  expect(contextPaths(instructions)).toEqual(wanted);
});

test("numbers steps per stage and gives no name to steps that change no files", () => {
  const text = "FROM a AS one\nENV A=1\nrun x\nFROM one\nCOPY a b\nRUN <<E\necho 1\necho 2\nE\n";
  const names = (dockerfile: string) => {
    const stages = stagesOf(dockerfile);
    const imageOf = ({ base }: { readonly base: string }) => (base === "a" ? "a:latest" : null);
    return [...stepNames(stages, stages.length === 1, imageOf).values()];
  };
  expect(names(text)).toEqual([
    "[one 1/2] FROM a:latest",
    "[one 2/2] RUN x",
    "[stage-1 1/2] COPY a b",
    "[stage-1 2/2] RUN <<E (echo 1...)",
  ]);
  expect(names(`FROM a\n${"WORKDIR w\n".repeat(9)}`)[0]).toBe("[ 1/10] FROM a:latest");
});
