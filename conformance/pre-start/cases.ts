/**
 * The situations in which Docker Compose and Shoal must run the same `pre_start` steps. Steps and
 * containers append their lines to one journal, which shows their order and their number.
 */

export interface Result {
  readonly succeeds: boolean;
  /** The lines that the command adds to the journal. */
  readonly lines: readonly string[];
}

export interface Action {
  /** `recreate` is `up --force-recreate` for Compose, and `service update --force` for Shoal. */
  readonly kind: "deploy" | "recreate";
  /** The variables for interpolation. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly expected: Result;
  /** What Compose does instead. docs/reference/stack-files.md lists these differences. */
  readonly difference?: { readonly compose: Result; readonly reason: string };
}

export interface Case {
  readonly name: string;
  /** The services. A second entry is a file that overrides the first. */
  readonly files: readonly Readonly<Record<string, object>>[];
  readonly actions: readonly Action[];
}

/** The file `/image` of each image contains its name. */
export const images = { service: "application:1", step: "tools:1" } as const;

/** The Compose file sees `$NAME` as a variable, and passes `$$NAME` to the shell. */
const record = (line: string, rest = "") => ["sh", "-c", `echo ${line} >>/journal/lines; ${rest}`];
const step = (line: string, rest = "") => ({ command: record(line, rest) });

function service(line: string, keys: object, deploy: object = {}): object {
  return {
    image: images.service,
    command: record(line, "touch /dev/shm/started; exec sleep 600"),
    volumes: ["$JOURNAL:/journal", "data:/data"],
    healthcheck: {
      test: ["CMD", "test", "-e", "/dev/shm/started"],
      interval: "200ms",
      retries: 100,
    },
    stop_signal: "SIGKILL",
    deploy: { update_config: { monitor: "100ms", parallelism: 0 }, ...deploy },
    ...keys,
  };
}

const web = (steps: readonly object[], keys: object = {}, deploy: object = {}) => [
  { web: service("web", { pre_start: steps, ...keys }, deploy) },
];
const success = (...lines: string[]): Result => ({ succeeds: true, lines });
const failure = (...lines: string[]): Result => ({ succeeds: false, lines });
const deploy = (expected: Result, variables: Action["variables"] = {}): Action => ({
  kind: "deploy",
  variables,
  expected,
});

export const cases: readonly Case[] = [
  {
    name: "a second deployment, a changed step, a changed service and a restart",
    files: web([step("step-$STEP")], { environment: { VERSION: "$VERSION" } }),
    actions: [
      deploy(success("step-1", "web"), { STEP: "1", VERSION: "1" }),
      deploy(success(), { STEP: "1", VERSION: "1" }),
      deploy(success("step-2", "web"), { STEP: "2", VERSION: "1" }),
      deploy(success("step-2", "web"), { STEP: "2", VERSION: "2" }),
      {
        kind: "recreate",
        variables: { STEP: "2", VERSION: "2" },
        expected: success("web"),
        difference: {
          compose: success("step-2", "web"),
          reason: "`service update --force` is a restart, which runs no steps",
        },
      },
    ],
  },
  {
    name: "a failed update, its repetition and the return to the earlier file",
    files: web([step("step-$CODE", "exit $CODE")]),
    actions: [
      deploy(success("step-0", "web"), { CODE: "0" }),
      deploy(failure("step-3"), { CODE: "3" }),
      deploy(failure("step-3"), { CODE: "3" }),
      {
        ...deploy(success(), { CODE: "0" }),
        difference: {
          compose: success("step-0", "web"),
          reason: "Compose removes the old container before the steps, and Shoal keeps it running",
        },
      },
    ],
  },
  {
    name: "a failure between other steps, until its cause is gone",
    files: web([
      step("first"),
      step("second", "test -e /data/tried || { touch /data/tried; exit 3; }"),
      step("third"),
    ]),
    actions: [
      deploy(failure("first", "second")),
      deploy(success("first", "second", "third", "web")),
    ],
  },
  {
    name: "several replicas, and more of them",
    files: web([step("step")], {}, { replicas: "$REPLICAS" }),
    actions: [
      deploy(success("step", "web", "web"), { REPLICAS: "2" }),
      deploy(success("web"), { REPLICAS: "3" }),
    ],
  },
  {
    name: "steps in order, from two files",
    files: [
      ...web([{ command: "sh -c 'sleep 0.5; echo slow >>/journal/lines'" }, step("a"), step("a")]),
      { web: { pre_start: [step("b"), step("a")] } },
    ],
    actions: [deploy(success("slow", "a", "a", "b", "web"))],
  },
  {
    name: "images, volumes, variables, users and directories",
    files: [
      {
        web: service("web $$(cat /data/file) $$A $$B", {
          environment: { A: "service", B: "service" },
          pre_start: [
            step("$$(cat /image)", "echo prepared >/data/file"),
            { ...step("$$(cat /image /data/file) $$A"), image: images.step },
            { ...step("$$A $$B $$C"), environment: ["B=step", "C=step"] },
            { ...step("$$(id -u) $$PWD"), user: "70", working_dir: "/data" },
          ],
        }),
      },
    ],
    actions: [
      deploy(
        success(
          images.service,
          `${images.step} prepared service`,
          "service step step",
          "70 /data",
          "web prepared service service",
        ),
      ),
    ],
  },
  {
    name: "the user, directory and entrypoint of the service",
    files: web([step("$$(id -u) $$PWD $$ENTRYPOINT")], {
      user: "70",
      working_dir: "/data",
      entrypoint: ["env", "ENTRYPOINT=kept"],
    }),
    actions: [
      {
        ...deploy(success("70 /data kept", "web")),
        difference: {
          compose: success("0 /", "web"),
          reason: "a step inherits these settings from the service, and in Compose from the image",
        },
      },
    ],
  },
  {
    name: "dependencies",
    files: [
      {
        web: service("web", {
          depends_on: { db: { condition: "service_healthy" } },
          pre_start: [step("web-step $$(nc db 5432 </dev/null)")],
        }),
        db: service("db", {
          command: record("db", "exec nc -ll -p 5432 -e echo answered"),
          healthcheck: { test: "nc 127.0.0.1 5432 </dev/null", interval: "200ms", retries: 100 },
          pre_start: [step("db-step")],
        }),
      },
    ],
    actions: [deploy(success("db-step", "db", "web-step answered", "web"))],
  },
];
