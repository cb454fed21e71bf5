/** A stack file as the requests that deploy it, for the page, whose user chose files and has no environment. */

import { errorMessage, failure } from "../lib/errors.ts";
import { parseLimitedJson } from "../lib/json-limits.ts";
import { decodeYaml } from "../lib/yaml-text.ts";
import type { ServiceSpecJson } from "../specs/engine-types.ts";
import { bodyLabelWarnings } from "../specs/stack/label-warnings.ts";
import { isDict, Part } from "../specs/stack/part.ts";
import { fileBody, networkBody } from "../specs/stack/parts.ts";
import { nameOf, networkNames, serviceSpec } from "../specs/stack/services.ts";
import { externalName, type Stack, stackOf } from "../specs/stack/stack.ts";
import { readStack } from "../specs/stack/stack-file.ts";
import { stackPlanLengthMax, stackTextLengthMax } from "./limits.ts";

type Kind = "networks" | "secrets" | "configs";
const nouns = { networks: "network", secrets: "secret", configs: "config" } as const;

export interface StackSource {
  readonly name: string;
  readonly text: string;
  /** Files that it names, in base64, by the last part of their path. */
  readonly files: Readonly<Record<string, string>>;
}
/** A network, secret or config that the stack needs, by its name in the swarm. */
export interface StackPart {
  readonly kind: Kind;
  readonly name: string;
  readonly body: object;
}
export interface StackService {
  readonly name: string;
  /** The spec of the Engine API, without the ids of secrets and configs, which may not be there yet. */
  readonly spec: ServiceSpecJson;
}
export interface StackPlan {
  readonly parts: readonly StackPart[];
  readonly services: readonly StackService[];
  /** Keys that a swarm has no use for, as docker passes over them. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
}

/** Returns the plan for the body of the page's request, as JSON. Throws `invalid`, also past a limit. */
export function planJson(body: string, readYaml: Parameters<typeof planOf>[1]): string {
  const source = readSource(body);
  if (source.text.length > stackTextLengthMax) {
    throw failure(
      "invalid",
      `the stack file has more than ${stackTextLengthMax} characters; deploy it with \`shoal stack deploy\``,
    );
  }
  const plan = planOf(source, readYaml);
  // Many secrets can name one file, so the size is checked before the whole text is built.
  let length = 0;
  for (const entry of [...plan.parts, ...plan.services]) {
    length += JSON.stringify(entry).length;
    if (length <= stackPlanLengthMax) continue;
    throw failure(
      "invalid",
      `the objects of the stack have more than ${stackPlanLengthMax} characters of JSON`,
    );
  }
  return JSON.stringify(plan);
}

/** Reads the page's request. Throws `invalid`. */
export function readSource(body: string): StackSource {
  try {
    const { name, text, files, stackFile } = parseLimitedJson(body, "the request") as Record<
      string,
      unknown
    >;
    if (typeof name === "string" && typeof text === "string" && isDict(files)) {
      // An uploaded stack file arrives as bytes, because the browser would decode any file as UTF-8.
      const upload = typeof stackFile === "string" ? files[stackFile] : undefined;
      const source =
        typeof upload === "string"
          ? decodeYaml(Buffer.from(upload, "base64"), String(stackFile))
          : text;
      return { name, text: source, files: files as StackSource["files"] };
    }
  } catch (error) {
    throw failure("invalid", `reading the stack: ${errorMessage(error)}`, error);
  }
  throw failure("invalid", "reading the stack: it needs a name, a text and files");
}

/** Throws `invalid`, naming the key and what is wrong with it. */
export function planOf(
  { name, text, files }: StackSource,
  readYaml: (text: string, warn: (message: string) => void) => unknown,
): StackPlan {
  if (!/^[a-zA-Z0-9][\w-]*$/.test(name)) {
    throw failure("invalid", "the stack needs a name of letters, digits, - and _");
  }
  const yamlWarnings: string[] = [];
  const document = readYaml(text, (message) => yamlWarnings.push(message));
  const { file, ignored, warnings } = readStack([document], null, (path) => {
    throw failure("invalid", `env_file ${path}: write the variables under environment`);
  });
  const stack = stackOf(name, { file, path: pathOnNodes });
  const services = new Part(file.services, "services").entries();
  if (services.length === 0) throw failure("invalid", "services: the file has none");
  const networks = new Set(services.flatMap(([, service]) => networkNames(service)));
  const parts = [
    ...made(stack, "networks", [...networks].sort(), (network, called) =>
      networkBody(stack, network, called),
    ),
    ...(["secrets", "configs"] as const).flatMap((kind) =>
      made(stack, kind, Object.keys(file[kind]), (one, called) =>
        fileBody(stack, one, called, chosen(one, files)),
      ),
    ),
  ];
  const facts = {
    secretIds: withoutIds(stack, "secrets"),
    configIds: withoutIds(stack, "configs"),
  };
  const planned = services.map(([key]) => ({
    name: stack.scoped(key),
    spec: serviceSpec(stack, key, facts),
  }));
  const labels = [
    ...parts.flatMap((part) => bodyLabelWarnings(nouns[part.kind], part.name, part.body)),
    ...planned.flatMap(({ name, spec }) => [
      ...bodyLabelWarnings("service", name, spec),
      ...bodyLabelWarnings("container", name, spec.TaskTemplate.ContainerSpec ?? {}),
    ]),
  ];
  return { parts, services: planned, ignored, warnings: [...yamlWarnings, ...warnings, ...labels] };
}

function pathOnNodes(given: string): string {
  if (given.startsWith("/")) return given;
  throw failure("invalid", `${given}: a path on the nodes begins with /`);
}

/** The parts of one kind that the stack makes itself. */
function made(
  stack: Stack,
  kind: Kind,
  keys: readonly string[],
  bodyOf: (defined: Part, name: string) => object,
): StackPart[] {
  const all = new Part(stack.file[kind], kind);
  return keys.flatMap((key) => {
    const defined = all.at(key);
    if (externalName(defined, key) !== null) return [];
    const name = nameOf(stack, defined, key);
    return [{ kind, name, body: bodyOf(defined, name) }];
  });
}

function chosen(defined: Part, files: StackSource["files"]): string {
  const path = defined.at("file").text();
  const data = files[path.split("/").at(-1) ?? ""];
  if (data !== undefined) return data;
  const file = path === "" ? "that it names" : path;
  throw defined.wrong(`: choose the file ${file} together with the stack file`);
}

function withoutIds(stack: Stack, kind: "secrets" | "configs"): ReadonlyMap<string, string> {
  const defined = new Part(stack.file[kind], kind).entries();
  return new Map(defined.map(([key, one]) => [nameOf(stack, one, key), ""]));
}
