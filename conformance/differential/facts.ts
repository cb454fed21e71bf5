/** Turns the output of a step into named values that can be compared between engines. */
import { parseProbe } from "./probe.ts";
import { commandOf, type Format, type Step } from "./scenario.ts";

/** Values by key, such as `exit`, `HostConfig.Memory` or `mounts /data`. */
export type Facts = ReadonlyMap<string, string>;

/** Placeholders for the values that an engine generated: the ID of container `one` becomes `<one>`. */
export type Placeholders = ReadonlyMap<string, string>;

export interface Output {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Matches timestamps in this century. The zero time, which means "never", is left unchanged. */
const timestamp = /\b20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)/g;

/**
 * Replaces generated values and timestamps. An ID without a placeholder is kept, and so appears as
 * a difference.
 */
export function normalize(text: string, placeholders: Placeholders): string {
  const timeless = text.replace(timestamp, "<time>");
  if (placeholders.size === 0) return timeless;
  const values = [...placeholders.keys()]
    .toSorted((a, b) => b.length - a.length)
    .map((value) => value.replace(/[^\w]/g, "\\$&"));
  const pattern = new RegExp(`(?<![0-9A-Za-z])(?:${values.join("|")})(?![0-9A-Za-z])`, "g");
  // A placeholder has no spaces, so that the columns of a line stay in place.
  return timeless.replace(
    pattern,
    (value) => placeholders.get(value)?.replaceAll(" ", "-") ?? value,
  );
}

/** Phrases that clients and scripts look for in an error. Docker rewords the rest between releases. */
const errorPhrases = [
  /no such (container|volume|image|object)/,
  /is not running/,
  /is paused/,
  /is not paused/,
  /already in use|volume is in use/,
  /already exists/,
  /port is already allocated/,
  /is not connected/,
  /memoryswap/,
  /duplicate mount point/,
  /bind source path does not exist/,
  /could not find the file/,
  /executable file not found/,
  /no such file or directory/,
  /not a directory/,
  /permission denied/,
  /operation not permitted/,
  /read-only/,
  /unable to find (user|group|entry)/,
];

const engineError = /^(docker: )?Error( response from daemon)?:|^OCI runtime /m;

/** The Docker CLI logs these lines if it is still archiving files when a copy is rejected. */
const packingNoise = /^time="<time>" level=error msg="Can't (add file|close tar writer).*\n/gm;

function streamFact(stream: string): string {
  const text = stream.replace(packingNoise, "");
  const start = text.search(engineError);
  if (start < 0) return text;
  return `${text.slice(0, start)}${errorFact(text.slice(start))}`;
}

function errorFact(message: string): string {
  const phrases = errorPhrases.flatMap((phrase) => phrase.exec(message.toLowerCase())?.[0] ?? []);
  return `<error: ${phrases.join(", ")}>`;
}

/** Fields whose value is arbitrary. Only their presence is compared. */
const arbitrary = /(^|\.)(Pid|Version\.Index|EndpointID|SandboxID|SandboxKey|SecretID|ConfigID)$/;
/** Fields that depend on how many health checks have run so far. */
const timing = /^(ExecIDs|State\.Health\.FailingStreak|State\.Health\.Log\.[1-9].*)$/;

function flatten(value: unknown, path: string, facts: Map<string, string>): void {
  if (timing.test(path)) return;
  if (path === "State.Error" && value) {
    facts.set(path, errorFact(String(value)));
    return;
  }
  const isObject = (item: unknown): item is Record<string, unknown> =>
    typeof item === "object" && item !== null;
  const entries = isObject(value) ? Object.entries(value) : [];
  if (entries.length === 0 || (Array.isArray(value) && !value.some(isObject))) {
    // The Docker CLI sends binds and variables in random order, and that of masked paths has no effect.
    const ordered =
      /^(HostConfig\.(Binds|MaskedPaths)|Config\.Env|Spec\.TaskTemplate\.ContainerSpec\.Env)$/.test(
        path,
      ) && Array.isArray(value)
        ? value.toSorted()
        : value;
    facts.set(path, arbitrary.test(path) && value ? "<set>" : JSON.stringify(ordered));
    return;
  }
  for (const [key, item] of entries) {
    // dockerd lists the mounts of a container in random order.
    const name = path === "Mounts" && isObject(item) ? String(item["Destination"]) : key;
    flatten(item, path === "" ? name : `${path}.${name}`, facts);
  }
}

function outputFacts(format: Format, out: string): Map<string, string> {
  if (format === "probe") return parseProbe(out);
  if (format === "lines") {
    const counts = new Map<string, number>();
    for (const line of out.split("\n").filter(Boolean))
      counts.set(line, (counts.get(line) ?? 0) + 1);
    return new Map([...counts].map(([line, count]) => [`line ${line}`, `${count}`]));
  }
  if (format === "text") return new Map([["stdout", out]]);
  const parsed: unknown = JSON.parse(out);
  const facts = new Map<string, string>();
  flatten(Array.isArray(parsed) ? parsed[0] : parsed, "", facts);
  return facts;
}

/** The engine forgets the addresses of a container that has exited, so they are taken from its probe. */
function withOwnAddresses(out: string, command: string): string {
  const assigned = [...out.matchAll(/^(eth\d+) +inet ([\d.]+)\//gm)].filter(
    ([, , address]) => !command.includes(`--ip ${address}`),
  );
  return normalize(out, new Map(assigned.map(([, name, address = ""]) => [address, `<${name}>`])));
}

/** A refused request has its status as the exit code, and its message as the error output. */
function responseFacts(out: string, { code, err }: Output): Facts {
  const [, body = "", status] = /^(.*)\n([1-5]\d\d)$/s.exec(out) ?? [];
  if (status === undefined) return new Map(Object.entries({ exit: `${code}`, stderr: err }));
  if (Number(status) >= 400) {
    return new Map(Object.entries({ exit: status, stderr: errorFact(body) }));
  }
  const format = body.startsWith("{") ? "json" : "text";
  return new Map([["exit", `${code}`], ["status", status], ...outputFacts(format, body)]);
}

export function factsOf(step: Step, output: Output, placeholders: Placeholders): Facts {
  const { format } = step;
  const known = normalize(output.out, placeholders);
  if (format === "http") return responseFacts(known, output);
  const out = format === "probe" ? withOwnAddresses(known, commandOf(step)) : known;
  // The Docker CLI prints some `exec` errors on standard output.
  const failed = output.code !== 0 && (format === "json" || engineError.test(out));
  return new Map([
    ["exit", String(output.code)],
    ["stderr", streamFact(normalize(output.err, placeholders))],
    ...(failed ? [["stdout", streamFact(out)] as const] : outputFacts(format, out)),
  ]);
}
