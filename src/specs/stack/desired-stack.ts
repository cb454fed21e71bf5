/** Converts a stack file to the API objects that it describes, regardless of what the cluster has. */
import type { ServiceSpecJson } from "../engine-types.ts";
import { bodyLabelWarnings } from "./label-warnings.ts";
import { Part } from "./part.ts";
import { fileBody, networkBody } from "./parts.ts";
import { nameOf, networkNames, serviceSpec } from "./services.ts";
import { externalName, type Stack } from "./stack.ts";

/** A network, secret or config, with its name in the swarm and the body of its create request. */
interface DesiredObject {
  readonly name: string;
  readonly body: object;
}

const fileKinds = ["secret", "config"] as const;
type FileKind = (typeof fileKinds)[number];

/** Every node has these networks, so a stack can use them without a check. */
const predefinedNetworks = ["host", "bridge", "none"];

/** This type is plain JSON, because the dashboard sends it to its page. */
export interface DesiredStack {
  readonly name: string;
  readonly networks: readonly DesiredObject[];
  /** The names of the networks that must already exist. */
  readonly externalNetworks: readonly string[];
  readonly files: readonly (DesiredObject & { readonly kind: FileKind })[];
  /** The kinds of files that the stack defines, including external ones. */
  readonly usedFileKinds: readonly FileKind[];
  /** The service specs. Their references to secrets and configs have no IDs yet. */
  readonly services: readonly ServiceSpecJson[];
  /** Warnings about `shoal.*` labels of networks, secrets and configs that have no effect. */
  readonly warnings: readonly string[];
}

/**
 * `readFile` returns the base64 content of a secret's or config's file, given the path in the
 * stack file. Throws "invalid" with the key that is wrong.
 */
export function toDesiredStack(
  name: string,
  stack: Stack,
  readFile: (path: string, definition: Part) => string,
): DesiredStack {
  const files = fileKinds.flatMap((kind) =>
    new Part(stack.file[`${kind}s`], `${kind}s`).entries().flatMap(([key, definition]) => {
      if (externalName(definition, key) !== null) return [];
      const path = definition.at("file").text();
      const hasDriver = definition.at("driver").text() !== "";
      if (path === "" && !hasDriver) {
        throw definition.wrong(": specify a file, or set external to true");
      }
      const fileName = nameOf(stack, definition, key);
      const data = hasDriver ? "" : readFile(path, definition);
      return [{ kind, name: fileName, body: fileBody(stack, definition, fileName, data) }];
    }),
  );
  const serviceEntries = new Part(stack.file.services, "services").entries();
  const services = serviceEntries.map(([key]) => serviceSpec(stack, key));

  const networks: DesiredObject[] = [];
  const externalNetworks: string[] = [];
  const usedNetworks = new Set(serviceEntries.flatMap(([, service]) => networkNames(service)));
  for (const key of [...usedNetworks].sort()) {
    const definition = new Part(stack.file.networks, "networks").at(key);
    const networkName = nameOf(stack, definition, key);
    if (externalName(definition, key) === null) {
      networks.push({ name: networkName, body: networkBody(stack, definition, networkName) });
    } else if (!predefinedNetworks.includes(networkName)) {
      externalNetworks.push(networkName);
    }
  }
  return {
    name,
    networks,
    externalNetworks,
    files,
    usedFileKinds: fileKinds.filter((kind) => Object.keys(stack.file[`${kind}s`]).length > 0),
    services,
    warnings: [
      ...networks.flatMap((network) => bodyLabelWarnings("network", network.name, network.body)),
      ...files.flatMap((file) => bodyLabelWarnings(file.kind, file.name, file.body)),
    ],
  };
}
