/** Deploys a stack from the command line, with the Docker CLI's output. */
import { type DeployOptions, getImage } from "../../deploy/deploy-plan.ts";
import { type DeployClient, Deployment } from "../../deploy/deployment.ts";
import { failure } from "../../lib/errors.ts";
import { toDesiredStack } from "../../specs/stack/desired-stack.ts";
import type { Stack } from "../../specs/stack/stack.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import { DaemonError } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { registryAuthHeader } from "../registry-auth.ts";
import { readUserFile } from "../user-file.ts";

export async function deployStack(
  cli: Cli,
  name: string,
  stack: Stack,
  options: DeployOptions & { readonly withRegistryAuth: boolean },
): Promise<void> {
  const desired = toDesiredStack(name, stack, (path) =>
    readUserFile(stack.path(path)).toString("base64"),
  );
  // Credentials are read first, so that a broken credential helper fails before the first change.
  const images = new Set(options.withRegistryAuth ? desired.services.map(getImage) : []);
  const credentials = new Map(
    [...images].map((image) => [withoutDigest(image), registryAuthHeader(cli.env, image)]),
  );

  const client: DeployClient = {
    request: (method, path, { image = "", ...request } = {}) =>
      cli
        .engine()
        .json(method, path, { ...request, headers: credentials.get(withoutDigest(image)) ?? {} }),
    getStatus: (error) => (error instanceof DaemonError ? error.status : null),
    createError: (message, cause) => failure("invalid", message, cause),
    progress: (message) => printLine(cli, message),
    warn: (message) => warn(cli, escapeLine(message)),
  };
  const deployment = new Deployment(client, desired, options);
  const { state } = await deployment.prepare();
  for (const warning of desired.warnings) warn(cli, warning);
  await deployment.execute(state);
}

function withoutDigest(image: string): string {
  return image.split("@")[0] ?? image;
}
