/** Generates a Dockerfile with its context and flags from a seed. */
import { Draw } from "../../differential/draw.ts";
import type { DockerfileCase } from "../case.ts";
import { drawContext } from "./context.ts";
import { drawCopy } from "./copy.ts";
import { drawRun } from "./run.ts";
import { drawName, drawSubstitution, drawValue } from "./words.ts";

export function generateCase(seed: number): DockerfileCase {
  const draw = new Draw(seed);
  const context = drawContext(draw);
  const lines = draw.options([
    [5, "# unknown=directive\n# escape=`", "# check=skip=all", "#!/bin/build"],
    [30, `ARG ${drawDeclaration(draw)}`],
    [15, `ARG ${drawDeclaration(draw)} ${drawDeclaration(draw)}`],
  ]);
  const names: string[] = [];
  const stageCount = draw.one(1, 1, 2, 2, 2, 3);
  for (let index = 0; index < stageCount; index++) {
    const isLast = index === stageCount - 1;
    const base = drawBase(draw, names, isLast);
    const name = isLast && draw.chance(60) ? "" : `stage${index}`;
    const platform = draw.chance(5) ? "--platform=$BUILDPLATFORM " : "";
    lines.push(`FROM ${platform}${base}${name && ` ${draw.one("AS", "as")} ${name}`}`);
    const sources = [...names, ...names, "configured", "other"];
    for (let count = 1 + draw.below(isLast ? 6 : 4); count > 0; count--) {
      const setting = { id: `${seed}-${lines.length}`, sources, canRun: base !== "scratch" };
      const instruction = drawInstruction(draw, setting);
      const prefix = !isLast && draw.chance(10) && !/^MAINT/.test(instruction) ? "ONBUILD " : "";
      lines.push(prefix + restyle(draw, instruction));
    }
    names.push(name);
  }
  const text = `${lines.join("\n")}\n`;
  const argument = (...values: string[]) => values.map((value) => `--build-arg=${value}`);
  const flags = [
    ...(text.includes("type=secret") ? ["--secret=id=s,src=CONTEXT/secret.txt"] : []),
    ...(text.includes("from=other") ? ["--build-context=other=CONTEXT/other"] : []),
    ...draw.options([
      [35, ...argument("A=given", "A=", "A=two words", "A=$B")],
      [15, ...argument("B=v2.0.1", "C=a/b/c")],
      [5, ...argument("HTTP_PROXY=http://proxy.test", "no_proxy=a.test", "TARGETARCH=other")],
      [3, ...argument("BUILDKIT_DISABLE_ONBUILD=1")],
      [5, "--label=a=flag"],
      [5, "--target=stage0"],
      [4, "--build-context=configured=docker-image://busybox"],
      [4, "--build-context=stage0=docker-image://configured"],
    ]),
  ];
  return { name: `seed ${seed}`, text, flags, ...context };
}

function drawBase(draw: Draw, stages: readonly string[], isLast: boolean): string {
  if (stages.length > 0 && draw.chance(65)) return draw.one(...stages);
  if (isLast && draw.chance(8)) return "scratch";
  return draw.weighted([
    [60, "busybox"],
    [10, `\${UNSET:-busybox}:latest`],
    [10, "configured"],
    [5, "docker.io/library/configured:latest"],
    [8, "triggers"],
  ]);
}

function drawDeclaration(draw: Draw): string {
  return drawName(draw) + (draw.chance(65) ? `=${drawValue(draw)}` : "");
}

function drawInstruction(
  draw: Draw,
  setting: { readonly id: string; readonly sources: readonly string[]; readonly canRun: boolean },
): string {
  const several = (drawOne: () => string) =>
    `${drawOne()}${draw.chance(25) ? ` ${drawOne()}` : ""}`;
  return draw.weighted<() => string>([
    [16, () => `ARG ${several(() => drawDeclaration(draw))}`],
    [2, () => `ARG ${draw.one("TARGETARCH", "TARGETSTAGE", "TARGETPLATFORM", "HTTP_PROXY")}`],
    [10, () => `ENV ${several(() => `${drawName(draw)}=${drawValue(draw)}`)}`],
    [2, () => `ENV ${drawName(draw)} ${several(() => drawValue(draw))}`],
    [6, () => `LABEL ${several(() => `${draw.one("a", '"b c"', "k$B")}=${drawValue(draw)}`)}`],
    [30, () => drawCopy(draw, setting.sources)],
    [setting.canRun ? 25 : 0, () => drawRun(draw, setting)],
    [14, () => drawSetting(draw)],
  ])();
}

function drawSetting(draw: Draw): string {
  const command = () => draw.one('["a", "$A"]', "a  $A 'b'", "[]", "['a']", '["\\u00fc"]', "");
  const directories = [
    "/w",
    "/w/v/",
    "sub",
    "..",
    "/",
    "/tmp/../z",
    "/lib/w",
    '"/a b"',
    "/srv/shared/w",
  ];
  return draw.one(
    `WORKDIR ${draw.one(...directories)}`,
    `WORKDIR ${draw.one(...directories, `/w/${drawSubstitution(draw)}`)}`,
    `USER ${draw.one("app", "1000", "7", "7:8", "app:staff", "root", `\${UNSET:-nobody}`)}`,
    `CMD ${command()}`,
    `ENTRYPOINT ${command()}`,
    `EXPOSE ${draw.one("80", "53/UDP 90-91", `\${UNSET:-82 83}`, '"84"', "8080:85", "86/", "$UNSET")}`,
    `VOLUME ${draw.one("/v", "/v/ /out", '["/a b", "rel"]', "/v/$A", "/etc/passwd")}`,
    `STOPSIGNAL ${draw.one("SIGQUIT", "9", "term", `\${UNSET:-SIGRTMIN+3}`)}`,
    `SHELL ${draw.one('["/bin/ash", "-c"]', '["env", "C=shell", "sh", "-c"]')}`,
    `HEALTHCHECK ${draw.one("", "--interval=1m30s --retries=3 ", "--start-interval=2s --timeout=0 ")}${draw.one("NONE", "CMD wget $A", 'cmd ["a"]')}`,
    "MAINTAINER A. Person <$A@shoal.test>",
  );
}

/** Changes how an instruction is written, and not what it means. */
function restyle(draw: Draw, instruction: string): string {
  return draw.weighted<() => string>([
    [85, () => instruction],
    [5, () => instruction.replace(/^\w+/, (name) => `  ${name.toLowerCase()}`)],
    [5, () => instruction.replace(" ", " \\ \n  # a comment\n\n\t")],
    [5, () => instruction.replace(" ", "\t ")],
  ])();
}
