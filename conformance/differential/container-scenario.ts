/** Generates a scenario that creates one or two standalone containers and runs commands on them. */
import type { Draw, Weighted } from "./draw.ts";
import { containerMounts } from "./mounts.ts";
import { containerOptions, detachedOptions, invalidOptions, portOptions } from "./options.ts";
import { containerSections, type SectionName } from "./probe.ts";
import {
  change,
  quote,
  restartDaemon,
  type Step,
  step,
  withFormat,
  withProbe,
} from "./scenario.ts";

/** The runner knows that a container has installed its signal handlers when this process exists. */
export const idleProcess = "sleep 9999";

/** Returns the command of a long-running container. Its exit code shows which signal stopped it. */
export function serverCommand(prelude: string): string {
  const traps = 'trap "exit 0" TERM; trap "exit 12" INT; trap "exit 11" HUP; trap "exit 10" USR1';
  return `sh -c ${quote(`${traps}; ${prelude}; ${idleProcess} & wait`)}`;
}

interface Context {
  readonly draw: Draw;
  /** The container that commands apply to. `docker rename` changes it. */
  name: string;
  readonly sections: readonly SectionName[];
  /** Whether the container writes to both streams, whose relative order is undefined. */
  readonly usesStderr: boolean;
  /** The node port that is published to port 80 of the container. */
  readonly hostPort: string | null;
}

function drawImage(draw: Draw, options: readonly string[]): string {
  const needsAccounts = /www-data|staff|audio/.test(options.join(" "));
  return draw.weighted([
    [60, "localhost/app"],
    [30, "localhost/server"],
    [needsAccounts ? 0 : 10, "busybox"],
  ]);
}

function drawNetwork(draw: Draw): string[] {
  const mode = draw.weighted([
    [35, ""],
    [35, "front"],
    [20, "none"],
    [6, "host"],
    [4, "bridge"],
  ]);
  const flag = mode === "" ? [] : [`${draw.one("--network ", "--net ", "--network=")}${mode}`];
  if (mode === "none" || mode === "host") return flag;
  const endpoint = draw.options([
    [30, "--network-alias api", "--net-alias api --net-alias api.test"],
    [15, "--ip 172.30.1.50"],
  ]);
  return [...flag, ...(mode === "front" ? endpoint : []), ...draw.options(portOptions)];
}

function drawOptions(draw: Draw): string[] {
  // Use at most one invalid option, because the order in which an engine reports several errors is
  // undefined.
  const invalid = draw.options(invalidOptions);
  if (invalid.length > 0) return invalid;
  return [...containerMounts(draw), ...drawNetwork(draw), ...draw.options(containerOptions)];
}

/** The interfaces of the host belong to the engine, so a container on the host's network does not list them. */
function sectionsFor(options: readonly string[]): readonly SectionName[] {
  const onHost = options.some((option) => /^--net(work)?[ =]host$/.test(option));
  return containerSections.filter((name) => !(onHost && name === "network"));
}

function inspect(name: string): Step {
  return withFormat("json", step(`docker container inspect ${name}`));
}

function observe({ name, sections }: Context): Step[] {
  return [inspect(name), withProbe(sections, step(`docker exec ${name}`))];
}

function copyIn({ draw, name }: Context): Step[] {
  const flags = [...draw.options([[40, "-a", "--archive"]]), ...draw.some(15, "-L")];
  const directory = draw.one("/tmp", "/tmp/", "/data", "/app/", "/current", "/home/web");
  const target = draw.chance(60)
    ? directory
    : draw.one("/opt", "/tmp/new", "/tmp/new/", "/app/a.txt", "/app/link", "/mnt/no/parent");
  const source = draw.one(
    "app.conf",
    "./app.conf",
    "site",
    "site/",
    "site/.",
    "file.link",
    "dir.link",
    "dir.link/",
  );
  const copy = draw.chance(15)
    ? step("docker cp", flags, `- ${name}:${directory} <bundle.tar`)
    : step("docker cp", flags, `${source} ${name}:${target}`);
  return [copy, withProbe(["files"], step(`docker exec -u 0 ${name}`))];
}

function copyOut({ draw, name }: Context): Step[] {
  const source = draw.one(
    "/app",
    "/app/",
    "/app/.",
    "/app/.",
    "/data/.",
    "app/sub",
    "/app/a.txt",
    "/app/link",
    "/current",
    "/current/",
    "/current/.",
    "/srv",
    "/app/sub/..",
    "/app/a.txt/",
    "/missing",
  );
  if (draw.chance(20)) return [withFormat("lines", step(`docker cp ${name}:${source} - | tar -t`))];
  const flags = draw.some(20, "-a", "-L");
  return [
    step(
      "docker cp",
      flags,
      `${name}:${source} ${draw.one("out", "out", "out/", "inbox", "inbox/copy")}`,
    ),
  ];
}

const writes = [
  "echo new >/data/new; echo more >>/app/a.txt",
  "rm -r /app/sub; mkdir /app/sub; touch /app/sub/fresh",
  "mkdir -p /tmp/d/e; ln -s /app /tmp/d/l; chmod 700 /tmp/d; mv /app/a.txt /tmp/d",
  "echo x >/mnt/a/x; echo y >/srv/store/y; echo z >>/app/config",
  "chown 5:6 /data /app/a.txt; rm /data/seed",
];

function exec({ draw, name, sections }: Context): Step[] {
  const options = draw.options([
    [25, "-u 0", "--user www-data", "-u 33:29", "-u 4321"],
    [20, "-e MODE=exec", "--env-file vars.env", "-e HOME=/tmp"],
    [15, "-w /tmp", "--workdir /current"],
  ]);
  const run = (head: string, tail: string): Step => step(head, options, `${name} ${tail}`);
  return draw.weighted<() => Step[]>([
    [35, () => [run("docker exec", `sh -c ${quote(draw.one(...writes))}`)]],
    [
      20,
      () => [
        withProbe(
          sections.filter((section) => /process|env|limits/.test(section)),
          step("docker exec", [...options, ...draw.some(25, "-t")], name),
        ),
      ],
    ],
    [10, () => [run("printf 'a\\nb' | docker exec -i", "cat")]],
    [5, () => [run("seq 100000 | docker exec -i", "md5sum")]],
    [6, () => [run("docker exec -i", "cat </dev/null")]],
    [10, () => [run("docker exec", "sh -c 'echo out; echo err >&2; exit 42'")]],
    [4, () => [run("docker exec", "sh -c 'kill -9 $$'")]],
    [5, () => [run("docker exec", draw.one("missing", "/etc/passwd"))]],
  ])();
}

function logs({ draw, name, usesStderr }: Context): Step[] {
  const options = draw.options([
    [usesStderr ? 0 : 50, "--tail 1", "-n 2", "--tail=0", "--tail all"],
    [20, "-t", "--timestamps"],
    [15, "--details"],
    [15, "--since 1h", "--until 2001-01-01", "--since 2099-01-01T00:00:00Z"],
  ]);
  return [step("docker logs", options, name)];
}

function update(context: Context): Step[] {
  const option = context.draw.one(
    "-m 200m --memory-swap 400m",
    "--memory 48m",
    "--memory-reservation 40m",
    "--cpus 1",
    "--cpu-shares 256",
    "--cpu-quota 80000",
    "--cpuset-cpus 0",
    "--pids-limit 300",
    "--pids-limit -1",
    "--restart on-failure:2",
    "--restart no",
  );
  const { name } = context;
  return [
    step(`docker update ${option} ${name}`),
    inspect(name),
    withProbe(["cgroup"], step(`docker exec ${name}`)),
  ];
}

/** Returns commands that also apply to a stopped or paused container. */
function whileInactive(context: Context): Step[] {
  return context.draw.one(copyIn, copyOut, logs, diff, update, list, connect)(context);
}

function lifecycle(context: Context): Step[] {
  const { draw, name } = context;
  const between = (): Step[] => [inspect(name), ...whileInactive(context)];
  const start = change(`docker start ${name}`);
  return draw.weighted<() => Step[]>([
    [30, () => [change(`docker restart ${name}`)]],
    [35, () => [change("docker stop", draw.some(30, "-t 20"), name), ...between(), start]],
    [15, () => [change(`docker kill ${name} && docker wait ${name}`), ...between(), start]],
    [15, () => [change(`docker pause ${name}`), ...between(), change(`docker unpause ${name}`)]],
    [5, () => [draw.one(start, step(`docker unpause ${name}`), step(`docker rm ${name}`))]],
  ])();
}

function diff({ name }: Context): Step[] {
  return [withFormat("lines", step(`docker diff ${name}`))];
}

function commit({ draw, name }: Context): Step[] {
  const options = draw.options([
    [
      30,
      "-c 'ENV BAKED=1'",
      "--change 'WORKDIR /tmp'",
      "-c 'EXPOSE 99' -c 'LABEL a=b'",
      "-c 'CMD echo hi'",
    ],
    [20, "-m note -a someone", "--pause=false"],
  ]);
  const fields =
    '{"Config":{{json .Config}},"Author":{{json .Author}},"Comment":{{json .Comment}}}';
  return [
    change("docker commit", options, `${name} localhost/snapshot >/dev/null`),
    withFormat("json", step(`docker image inspect -f '${fields}' localhost/snapshot`)),
    withProbe(
      ["files", "env"],
      step("docker run --rm --pull never --network none -h copy -u 0 localhost/snapshot"),
    ),
  ];
}

function rename(context: Context): Step[] {
  const old = context.name;
  context.name = `${old}x`;
  return [change(`docker rename ${old} ${context.name}`)];
}

function connect({ draw, name }: Context): Step[] {
  const options = draw.options([
    [35, "--alias store"],
    [25, "--ip 172.30.2.60"],
  ]);
  const attach = change("docker network connect", options, `back ${name}`);
  const detach = change(
    `docker network disconnect ${draw.one("back", "back", "front", "bridge")} ${name}`,
  );
  return [
    ...draw.one([attach], [attach], [attach, detach], [detach]),
    ...draw
      .options([[30, "back", "front"]])
      .map((network) => withFormat("json", step(`docker network inspect ${network}`))),
  ];
}

function volumes({ draw }: Context): Step[] {
  const volume = draw.one("db", "cache");
  return [
    draw.one(
      withFormat("json", step(`docker volume inspect ${volume}`)),
      step(`docker volume rm ${volume}`),
      step(`docker volume create --label made=later ${volume}`),
      withFormat("lines", step("docker volume ls -q -f dangling=true")),
      withProbe(["files"], step(`docker run --rm --network none -v ${volume}:/mnt busybox`)),
    ),
  ];
}

function list({ draw, name }: Context): Step[] {
  const filter = draw.options([
    [
      60,
      "-f status=running",
      "-f status=exited",
      "-f label=tier",
      "-f label=tier=front",
      "-f volume=db",
      "-f network=front",
      "-f ancestor=localhost/app",
      "-f expose=80",
      "-f health=healthy",
      "-f name=^one$",
    ],
  ]);
  const columns = '{{.Names}} {{.Image}} {{.State}} {{.Command}} {{.Label "tier"}}';
  return [
    draw.one(
      withFormat("lines", step(`docker ps -a --format '${columns}'`, filter)),
      withFormat("lines", step(`docker port ${name}`)),
    ),
  ];
}

/** Starts a web server in the container and fetches a file through a published port on the node's loopback address. */
function serve({ name, hostPort }: Context): Step[] {
  if (hostPort === null) return [step(`docker exec ${name} id`)];
  const start = `docker exec -u 0 ${name} httpd -p 80 -h /etc`;
  return [step(`${start}; busybox wget -qO- http://127.0.0.1:${hostPort}/group 2>/dev/null`)];
}

function exportFiles({ name }: Context): Step[] {
  return [withFormat("lines", step(`docker export ${name} | tar -t | grep -v ^bin/`))];
}

/** Returns steps for a second container that requests the name or the port of the first. */
function conflict({ draw, name, hostPort }: Context): Step[] {
  // dockerd reports the conflict with a different message unless the host address also matches.
  const address = hostPort === "8081" ? "127.0.0.1:" : "";
  const taken =
    hostPort !== null && draw.chance(70) ? `-p ${address}${hostPort}:80` : `--name ${name}`;
  return [change(`docker run --rm ${taken} busybox true`)];
}

/** Returns steps for a second container that shares a resource with the first. */
function sidecar({ draw, name, sections }: Context): Step[] {
  if (draw.chance(30)) {
    const lookup = `nslookup -type=a ${draw.one(name, "api", "store")}. | grep "^Address: "`;
    return [
      step(
        `docker run --rm --network ${draw.one("front", "front", "back")} busybox sh -c ${quote(lookup)}`,
      ),
    ];
  }
  const shared = draw.one(
    `--volumes-from ${name}`,
    `--volumes-from ${name}:ro`,
    `--network container:${name}`,
    `--pid container:${name}`,
    `--ipc container:${name}`,
    `--link ${name}:peer`,
  );
  return [
    change("docker create --name side", [shared], `localhost/app ${serverCommand("true")}`),
    // dockerd keeps the address of a container whose link could not be set up.
    change("docker start side || docker rm side"),
    ...observe({ draw, name: "side", sections, usesStderr: false, hostPort: null }),
    change("docker rm -fv side"),
  ];
}

const commands: Weighted<(context: Context) => Step[]> = [
  [16, copyIn],
  [16, copyOut],
  [18, exec],
  [8, logs],
  [6, update],
  [10, lifecycle],
  [5, diff],
  [4, commit],
  [3, rename],
  [6, connect],
  [5, volumes],
  [5, list],
  [6, sidecar],
  [6, serve],
  [2, exportFiles],
  [2, conflict],
  [1, () => [change(restartDaemon)]],
];

function longRunning(draw: Draw): Step[] {
  // With no-new-privileges, dockerd 20.10 gives a root exec no capabilities unless the container runs as root.
  const options = [...drawOptions(draw), ...draw.options(detachedOptions)].map((option) =>
    option.includes("no-new-privileges") ? `${option} -u 0` : option,
  );
  const usesStderr = draw.chance(40);
  const prelude = usesStderr ? "echo out; echo err >&2" : "echo one; echo two; echo three";
  const tail = `${drawImage(draw, options)} ${serverCommand(prelude)}`;
  const context: Context = {
    draw,
    name: "one",
    sections: sectionsFor(options),
    usesStderr,
    hostPort: /\b808\d\b/.exec(options.join(" "))?.[0] ?? null,
  };
  const steps = draw.chance(75)
    ? [change("docker run -d --name one", options, tail)]
    : [
        change("docker create --name one", options, tail),
        inspect("one"),
        ...(draw.chance(50) ? whileInactive(context) : []),
        change("docker start one"),
      ];
  const started = steps.pop();
  if (started !== undefined) steps.push({ ...started, isEssential: true });
  steps.push(...observe(context));
  const first = steps.length;
  for (let count = 2 + draw.below(4); count > 0; count--)
    steps.push(...draw.weighted(commands)(context));
  if (steps.slice(first).some(({ settles }) => settles)) steps.push(...observe(context));
  else steps.push(withProbe(["files"], step(`docker exec -u 0 ${context.name}`)));
  if (draw.chance(30))
    steps.push(
      change("docker rm -f", draw.some(50, "-v"), context.name),
      withFormat("lines", step("docker volume ls -q")),
    );
  return steps;
}

/**
 * Returns steps for a container that runs the probe as its main process. Only these containers may
 * be privileged, because they only read. They do not run as root, because dockerd 20.10 cannot
 * start a privileged root container on a host that lacks a capability.
 */
function foreground(draw: Draw): Step[] {
  const options = [
    ...drawOptions(draw),
    ...draw.options([
      [15, "--privileged -u 33"],
      [6, "--pid host"],
    ]),
  ];
  // The first process is the probe itself, which the `process` section describes.
  const sections = sectionsFor(options).filter((name) => name !== "init");
  return [
    withProbe(sections, change("docker run --name one", options, drawImage(draw, options))),
    inspect("one"),
  ];
}

/**
 * Returns steps for a container that exits on its own, to compare its streams, exit code and
 * restart policy.
 */
function shortLived(draw: Draw): Step[] {
  const options = [
    ...containerMounts(draw),
    "--network none",
    ...draw.some(20, "--init", "-u www-data"),
  ];
  const script = quote(
    `${draw.one(...writes)}; ${draw.one("echo done", "printf partial", "seq 20000")}; exit ${draw.one(0, 3, 255)}`,
  );
  const tail = `${drawImage(draw, options)} sh -c ${script}`;
  const after = [
    inspect("one"),
    step("docker logs one"),
    withFormat("lines", step("docker diff one")),
  ];
  return draw.one<() => Step[]>(
    () => [
      change("docker run --rm", options, tail),
      withFormat("lines", step("docker volume ls -q")),
    ],
    () => [change("docker run --name one", options, tail), change("docker start -a one"), ...after],
    () => [change("docker run -d --name one --restart on-failure:2", options, tail), ...after],
    () => [change("seq 3 | docker run -i --name one", options, "localhost/app tac"), ...after],
  )();
}

function prerequisites(draw: Draw, steps: readonly Step[]): Step[] {
  const text = steps
    .map(({ head, options, tail }) => [head, ...options, tail].join(" "))
    .join("\n");
  const network = (name: string, subnet: string): Step[] => {
    if (!new RegExp(`(?<!tier=)\\b${name}\\b`).test(text)) return [];
    const options = draw.options([
      [12, "--internal"],
      [15, "--label zone=a"],
      [8, "-o com.docker.network.driver.mtu=1400"],
    ]);
    return [change(`docker network create --subnet ${subnet}`, options, name)];
  };
  const volume = draw.options([
    [
      20,
      "--label kept=yes",
      "-o type=tmpfs -o device=tmpfs -o o=size=4m,uid=33",
      "-o type=none -o o=bind -o device=$PWD/inbox",
    ],
  ]);
  return [
    ...network("front", "172.30.1.0/24"),
    ...network("back", "172.30.2.0/24"),
    ...(volume.length > 0 && /\bdb[:,]/.test(text)
      ? [step("docker volume create", volume, "db")]
      : []),
  ];
}

export function containerSteps(draw: Draw): Step[] {
  const steps = draw.weighted([
    [68, longRunning],
    [20, foreground],
    [12, shortLived],
  ])(draw);
  return [...prerequisites(draw, steps), ...steps];
}
