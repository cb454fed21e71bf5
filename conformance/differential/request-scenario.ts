/**
 * Generates scenarios of raw API requests in the forms that docker-py, docker-java, dockerode and
 * Ansible use. Declarative clients compare inspect with what they sent, so each object is inspected.
 */
import { idleProcess } from "./container-scenario.ts";
import type { Draw, OptionTable, Weighted } from "./draw.ts";
import { containerSections } from "./probe.ts";
import * as bodies from "./request-bodies.ts";
import { quote, type Step, step, withFormat, withProbe } from "./scenario.ts";

const chunked = "Transfer-Encoding: chunked";
const json = "Content-Type: application/json";
const jsonTypes = [json, `${json}; charset=utf-8`, `${json};charset=UTF-8`];
/** curl omits a header without a value, and sends an empty one for a name with a semicolon. */
const archiveTypes = [
  "Content-Type: application/x-tar",
  "Content-Type: APPLICATION_X_TAR",
  "Content-Type: application/tar",
  "Content-Type: application/octet-stream",
  json,
  "Content-Type:",
  "Content-Type;",
];

const header = (line: string): string => `-H ${quote(line)}`;

function request(method: string, path: string, options: readonly string[] = [], tail = ""): Step {
  return withFormat("http", step(`sh api.sh ${method} "${path}"`, options, tail));
}

function settling(base: Step): Step {
  return { ...base, settles: true };
}

/** Returns a request whose body has the members `first` and `more`. The shrinker removes the latter. */
function post(draw: Draw, path: string, first: string, more: readonly string[]): Step {
  const headers = [draw.one(...jsonTypes), ...draw.some(30, chunked)].map(header).join(" ");
  const base = request("POST", path, more, "}'");
  return { ...base, head: `${base.head} ${headers} -d '{${first}` };
}

/** Returns a request that needs no body, with one of the empty bodies that clients send. */
function postNothing(draw: Draw, path: string): Step {
  const options = draw.options([
    [
      75,
      header(json),
      `${header(json)} -d ''`,
      `${header("Content-Type: text/plain")} -d ''`,
      `${header("Content-Type: APPLICATION_JSON")} -d ''`,
      `${header(json)} -d {}`,
      `${header(json)} -d null`,
    ],
  ]);
  return settling(request("POST", path, options));
}

function nested(draw: Draw, opening: string, table: OptionTable): string[] {
  return [opening, ...draw.options(table), "}"];
}

interface Context {
  readonly draw: Draw;
  /** The prefix of paths, which selects the API version. */
  readonly api: string;
}

/** Returns the spelling of a true query parameter. docker-py sends Python's. */
function drawTrue(draw: Draw): string {
  return draw.one("1", "true", "True");
}

function inspect({ api }: Context): Step {
  return request("GET", `${api}/containers/one/json`);
}

function drawStreamHeaders(draw: Draw): string[] {
  const upgrade = draw.chance(50) ? ["Connection: Upgrade", "Upgrade: tcp"] : [];
  return [json, ...upgrade].map(quote);
}

function exec({ draw, api }: Context): Step[] {
  const command = `"Cmd":["sh","-c","cat; id; pwd; echo $MODE >&2"]`;
  const streams = '"AttachStdin":true,"AttachStdout":true,"AttachStderr":true';
  const create = post(
    draw,
    `${api}/containers/one/exec`,
    `${command},${streams}`,
    draw.options(bodies.execMembers),
  );
  const body = draw.one("{}", '{"Detach":false,"Tty":false}', '{"stdin":true,"Tty":null}');
  const headers = [...drawStreamHeaders(draw), ...draw.some(25, quote(chunked))].join(" ");
  const start = `echo hello | sh stream.sh "${api}/exec/$id/start" ${quote(body)} ${headers}`;
  const readId = `grep -Eo '[0-9a-f]{64}'`;
  return [{ ...create, head: `id=$(${create.head}`, tail: `}' | ${readId}) && ${start}` }];
}

function copyIn({ draw, api }: Context): Step[] {
  const query = draw.options([[40, "&noOverwriteDirNonDir=false&copyUIDGID=false"]]).join("");
  const headers = [draw.one(...archiveTypes), ...draw.some(50, chunked)].map(header);
  const path = `${api}/containers/one/archive?path=${draw.one("/tmp", "%2Ftmp%2F")}${query}`;
  return [
    request("PUT", path, headers, "--data-binary @bundle.tar"),
    withProbe(["files"], step("docker exec -u 0 one")),
  ];
}

function update(context: Context): Step[] {
  const { draw, api } = context;
  const members = draw.options(bodies.updateMembers);
  return [post(draw, `${api}/containers/one/update`, '"id":"one"', members), inspect(context)];
}

function connect(context: Context): Step[] {
  const { draw, api } = context;
  const path = `${api}/networks/back/connect`;
  return [
    settling(
      post(draw, `${api}/networks/create`, '"Name":"back"', draw.options(bodies.networkMembers)),
    ),
    request("GET", `${api}/networks/back`),
    settling(post(draw, path, '"Container":"one"', draw.options(bodies.endpointMembers))),
    inspect(context),
  ];
}

function createVolume({ draw, api }: Context): Step[] {
  return [
    post(draw, `${api}/volumes/create`, '"Name":"extra"', draw.options(bodies.volumeMembers)),
    request("GET", `${api}/volumes/extra`),
  ];
}

function commit({ draw, api }: Context): Step[] {
  const changes = draw.options([
    [70, "&changes=LABEL+a%3Db", "&changes=ENV+A%3Db%0AWORKDIR+%2Ftmp"],
  ]);
  const path = `${api}/commit?container=one&repo=localhost/snapshot&pause=${drawTrue(draw)}`;
  const body = draw.options([
    [75, ...["''", "{}", "null"].map((text) => `${header(json)} -d ${text}`)],
  ]);
  return [
    settling(request("POST", `${path}${changes.join("")}`, body, "-o /dev/null")),
    withFormat("json", step("docker image inspect -f '{{json .Config}}' localhost/snapshot")),
  ];
}

function stopAndStart(context: Context): Step[] {
  const { draw, api } = context;
  const start = (): Step => postNothing(draw, `${api}/containers/one/start`);
  return [
    start(),
    postNothing(draw, `${api}/containers/one/stop?t=${draw.one("20", "")}`),
    postNothing(draw, `${api}/containers/one/wait`),
    start(),
    inspect(context),
  ].slice(draw.below(2));
}

const operations: Weighted<(context: Context) => Step[]> = [
  [25, exec],
  [20, copyIn],
  [12, update],
  [15, connect],
  [10, createVolume],
  [8, commit],
  [10, stopAndStart],
];

function longRunning(context: Context): Step[] {
  const { draw, api } = context;
  const command = JSON.stringify(["sh", "-c", `trap exit TERM; ${idleProcess} & wait`]);
  const image = draw.one("localhost/app", "localhost/app:latest", "localhost/server");
  const mode = draw.one('"default"', '"bridge"', '""', "null");
  const members = [
    ...draw.options(bodies.configMembers),
    ...nested(draw, `,"HostConfig":{"NetworkMode":${mode}`, bodies.hostConfigMembers),
  ];
  const first = `"Image":"${image}","Cmd":${command}`;
  const create = post(draw, `${api}/containers/create?name=one`, first, members);
  const chosen = new Set(Array.from({ length: 3 }, () => draw.weighted(operations)));
  return [
    { ...settling(create), isEssential: true },
    inspect(context),
    { ...postNothing(draw, `${api}/containers/one/start`), isEssential: true },
    inspect(context),
    withProbe(containerSections, step("docker exec one")),
    ...[...chosen].flatMap((operation) => operation(context)),
    settling(request("DELETE", `${api}/containers/one?v=False&link=False&force=${drawTrue(draw)}`)),
  ];
}

function attached(context: Context): Step[] {
  const { draw, api } = context;
  const first = '"Image":"localhost/app","OpenStdin":true,"StdinOnce":true,"AttachStdin":true';
  const members = [
    draw.weighted([
      [6, ',"Cmd":["cat"]'],
      [3, ',"cmd":["cat"]'],
      [1, ',"Cmd":"cat"'],
    ]),
  ];
  const query = ["stream", "stdin", "stdout", "stderr"].map((name) => `${name}=${drawTrue(draw)}`);
  const path = `"${api}/containers/one/attach?${query.join("&")}"`;
  const body = draw.one("''", "{}");
  const headers = [...drawStreamHeaders(draw), ...draw.some(25, quote(chunked))];
  return [
    settling(post(draw, `${api}/containers/create?name=one`, first, members)),
    request("POST", `${api}/containers/one/start`),
    withFormat("http", step(`seq 3 | sh stream.sh ${path} ${body}`, headers)),
    postNothing(draw, `${api}/containers/one/wait`),
    inspect(context),
  ];
}

/** `$API` depends on the release of dockerd. */
function drawContext(draw: Draw): Context {
  return { draw, api: draw.one("/v1.41", "/v$API", "/v$API") };
}

export function containerRequestSteps(draw: Draw): Step[] {
  return (draw.chance(85) ? longRunning : attached)(drawContext(draw));
}

/** The service has no tasks, because only its specification is compared. */
export function serviceRequestSteps(draw: Draw): Step[] {
  const { api } = drawContext(draw);
  const members = [
    ...draw.options(bodies.serviceMembers),
    ',"TaskTemplate":{"ForceUpdate":0',
    ...draw.options(bodies.taskMembers),
    ...nested(draw, ',"ContainerSpec":{"Image":"localhost/app"', bodies.containerSpecMembers),
    "}",
  ];
  const first = '"Name":"web","Mode":{"Replicated":{"Replicas":0}}';
  return [
    { ...settling(post(draw, `${api}/services/create`, first, members)), isEssential: true },
    request("GET", `${api}/services/web`),
    request("GET", `${api}/services/web?insertDefaults=${drawTrue(draw)}`),
  ];
}
