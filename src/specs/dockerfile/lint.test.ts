/**
 * Verifies that `docker build --check` reports the same warnings as BuildKit's linter, with the
 * same wording.
 */
import { expect, test } from "vitest";
import { lintDockerfile } from "./lint.ts";

test.each([
  ['FROM a\nRUN b\nCMD ["c"]', []],
  ["FROM a AS B\nRUN b", ["1 StageNameCasing: Stage name 'B' should be lowercase"]],
  ["FROM a as b\nRUN b", ["1 FromAsCasing: 'as' and 'FROM' keywords' casing do not match"]],
  [
    "FROM a\nrun b\nRUN c",
    [
      "2 ConsistentInstructionCasing: Command 'run' should match the case of the command majority (uppercase)",
    ],
  ],
  [
    "FROM a AS b\nFROM a AS b",
    ['2 DuplicateStageName: Duplicate stage name "b", stage names should be unique'],
  ],
  [
    "FROM a AS scratch",
    ['1 ReservedStageName: Stage name should not use the same name as reserved stage "scratch"'],
  ],
  [
    "FROM a\nCMD b \\\n  c",
    [
      "2 JSONArgsRecommended: JSON arguments recommended for CMD to prevent unintended behavior related to OS signals",
    ],
  ],
  ['FROM a\nSHELL ["/b"]\nCMD b', []],
  [
    "FROM a\nMAINTAINER b",
    ["2 MaintainerDeprecated: Maintainer instruction is deprecated in favor of using label"],
  ],
  ["ARG A=1\nFROM b:$A$TARGETARCH-$C", ["2 UndefinedArgInFrom: FROM argument 'C' is not declared"]],
  [
    "FROM a\nWORKDIR b\nWORKDIR c",
    [
      '2 WorkdirRelativePath: Relative workdir "b" can have unexpected results if the base image changes',
    ],
  ],
  [
    'FROM a\nCMD ["b"]\nCMD ["c"]',
    [
      "2 MultipleInstructionsDisallowed: Multiple CMD instructions should not be used in the same stage because only the last one will be used",
    ],
  ],
  [
    "FROM a\nENV b c\nLABEL d=e",
    [
      '2 LegacyKeyValueFormat: "ENV key=value" should be used instead of legacy "ENV key value" format',
    ],
  ],
  [
    "FROM a\nARG API_KEY\nENV b=c TOKEN_FILE=/d",
    [
      '2 SecretsUsedInArgOrEnv: Do not use ARG or ENV instructions for sensitive data (ARG "API_KEY")',
    ],
  ],
  ["# check=skip=StageNameCasing;error=true\nFROM a AS B", []],
  ["# check=skip=all\nFROM a as B", []],
])("%j", (text, wanted) => {
  const advice = lintDockerfile(text).map(
    ({ rule, detail, first }) => `${first} ${rule}: ${detail}`,
  );
  expect(advice).toEqual(wanted);
});
