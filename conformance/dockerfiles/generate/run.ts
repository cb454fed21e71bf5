/** Generates RUN. Each command writes what it sees to a file below `/out`. */
import type { Draw } from "../../differential/draw.ts";
import { drawHeredoc } from "./copy.ts";
import { drawText } from "./words.ts";

const probes = [
  `echo "$A|$B|\${C-unset}"`,
  `echo "$A|$B|\${C-unset}"`,
  "env | sort",
  "id; pwd; umask",
  "stat -c %a:%u:%g . /tmp",
];
const changes = [
  "mkdir -p /out/d/e && echo f > /out/d/e/f && ln -f /out/d/e/f /out/d/g && chmod 700 /out/d",
  "ln -sfn /out /out/self; mkfifo /out/pipe; chmod 4711 /out/pipe; true",
  "rm -rf /x /out/d /home/app 2>/dev/null; true",
  "mkdir -p /x/y /x/deep /x/pkgs 2>/dev/null; chown -R 5:6 /x 2>/dev/null; chmod -R 711 /x; true",
  "touch -d @86400 /out/old; true",
];

export interface RunSetting {
  /** It is unique, and names the file that the command writes and its cache. */
  readonly id: string;
  /** The names that `from` can have. */
  readonly sources: readonly string[];
}

export function drawRun(draw: Draw, setting: RunSetting): string {
  const file = `/out/${setting.id}`;
  const probe = draw.one(...probes);
  return draw.weighted<() => string>([
    [25, () => `RUN (${probe}) > ${file}`],
    [10, () => `RUN ${draw.one(...changes)}`],
    [5, () => `RUN ${JSON.stringify(["sh", "-c", `echo $0 "$A" > ${file}`, "$B"])}`],
    [3, () => `RUN --network=none ls /sys/class/net | grep -c eth > ${file}; true`],
    [3, () => `RUN echo $((1<<2)) "<<x" a\\\n  # a comment\n  b > ${file}`],
    [25, () => drawHeredocRun(draw, file, probe)],
    [30, () => drawMountRun(draw, setting, file)],
  ])();
}

function drawHeredocRun(draw: Draw, file: string, probe: string): string {
  const { word, end } = drawHeredoc(draw, "EOF");
  const script = [`\t(${probe}) > ${file}`, ...draw.some(15, "false"), `echo end >> ${file}`];
  const text = drawText(draw).filter((line) => !line.includes("${"));
  const second = drawHeredoc(draw, "TWO");
  return draw
    .one(
      [word, ...script, end],
      [word.replace(/^<<(?!-)/, "<< "), ...script, end],
      [word, draw.one("#!/bin/sh", "#!/bin/ash -u"), `echo $0 > ${file}`, end],
      [`${word} ${draw.one("sh", "ash -s")}`, ...script, end],
      [`${word} cat > ${file}`, ...text, end],
      [`${word} awk '{ print NR, $1 }' > ${file}`, ...text, end],
      [`cat ${word} > ${file}`, ...text, end],
      [`cat > ${file} ${word} && cat ${second.word} >> ${file}`, ...text, end, "2", second.end],
      [`cat 3${word} <&3 > ${file}`, ...text, end],
    )
    .join("\n")
    .replace(/^/, "RUN ");
}

function drawMountRun(draw: Draw, { id, sources }: RunSetting, file: string): string {
  const target = draw.one("/m", "/m", "/m/n/o", "/tmp/m", "m", `\${UNSET:-/m}`, "/lib/m");
  const where = `${draw.one("target", "target", "dst", "destination")}=${target}`;
  const path = target.includes("$") ? "/m" : target;
  const access = draw.options([
    [40, "uid=1000", `uid=\${UNSET:-7}`],
    [30, "gid=50"],
    [30, "mode=0444", `mode=\${UNSET:-750}`],
  ]);
  const writing = draw.options([[30, "ro", "rw", "readonly=false", "readwrite=true", "ro,rw"]]);
  const look = `stat -c %F:%a:%u:%g ${path}; find ${path} -maxdepth 1 | sort; touch ${path}/new && echo written`;
  const from = draw.one(...sources);
  const fromSource = [
    `from=${from}`,
    `source=${from === "other" ? "." : draw.one("/out", "/etc")}`,
  ];
  const [fields, command] = draw.weighted<readonly [readonly string[], string]>([
    [
      15,
      [
        [where, ...writing, `src=${draw.one("dir", "a.txt", "dirlink", "dir/deep", "../pkgs")}`],
        look,
      ],
    ],
    [10, [["type=bind", where, ...writing, ...fromSource], look]],
    [
      20,
      [
        [
          ...[draw.one("type=cache", "type=CACHE"), where, `id=${id}`, ...writing],
          ...(draw.chance(25) ? fromSource : access),
          ...draw.options([[30, "sharing=locked", "sharing=private", `sharing=\${UNSET:-shared}`]]),
        ],
        look,
      ],
    ],
    [
      10,
      [
        [
          "type=tmpfs",
          where,
          ...draw.options([[50, "size=1m", "size=1.5M", `size=\${UNSET:-2m}`]]),
        ],
        `${look}; cp /bin/busybox ${path}/true && ${path}/true && echo executed`,
      ],
    ],
    [
      20,
      [
        [
          ...["type=secret", draw.one("id=s", "id=s", "source=s", "id=absent"), ...access],
          ...draw.options([
            [40, where],
            [30, "env=A", "env=TOKEN"],
            [3, "required"],
          ]),
        ],
        `echo "\${#A} \${TOKEN+set}"; for f in /run/secrets/* ${path}; do stat -c %n:%a:%u:%g:%s $f; done`,
      ],
    ],
    [2, [["type=ssh"], `echo "\${SSH_AUTH_SOCK-unset}"`]],
  ]);
  return `RUN --mount=${fields.join(",")} (${command}) > ${file} 2>/dev/null; true`;
}
