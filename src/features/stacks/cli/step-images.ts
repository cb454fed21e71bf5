/** Prepares the images of release steps for the commands that write a service. */
import { type Cli, reportWarning } from "../../../cli/cli.ts";
import { registryAuthHeader } from "../../../cli/registry-auth.ts";
import { lookUpImage } from "../../../cli/service-lookup.ts";
import { getRegistryHost } from "../../../model/image-mounts.ts";
import type { ServiceSpecJson } from "../../../specs/engine-types.ts";
import { normalizeImageReference } from "../../../specs/service-values.ts";
import { getStepImages, isTag, withStepImages } from "../files/deploy/step-images.ts";

/** Pins the images of the release steps, like `pinImage`. Each lookup has the credentials of its own registry. */
export async function pinStepImages(
  cli: Cli,
  spec: ServiceSpecJson,
  withRegistryAuth: boolean,
  failures: Map<string, string>,
): Promise<void> {
  const pinned = new Map<string, string>();
  for (const image of new Set(getStepImages(spec).filter(isTag))) {
    const headers = withRegistryAuth ? registryAuthHeader(cli.env, image) : {};
    const found = await lookUpImage(cli, image, headers, failures);
    if (found === null) continue;
    pinned.set(image, `${normalizeImageReference(image)}@${found.Descriptor.digest}`);
  }
  Object.assign(
    spec,
    withStepImages(spec, (image) => pinned.get(image) ?? image),
  );
}

/** A service stores the credentials of one registry, so `--with-registry-auth` cannot serve a step in another. */
export function warnAboutStepRegistries(cli: Cli, spec: ServiceSpecJson): void {
  const hosts = new Set(getStepImages(spec).map(getRegistryHost));
  hosts.delete(getRegistryHost(spec.TaskTemplate.ContainerSpec?.Image ?? ""));
  for (const host of hosts) {
    reportWarning(
      cli,
      "plan-warning",
      `service ${spec.Name}: --with-registry-auth sends only the credentials for the service's own image; if a release step needs credentials for ${host}, store them with \`shoal registry login\``,
      "",
    );
  }
}
