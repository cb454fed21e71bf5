/** Gets images from source as `shoal stack deploy` does, without deploying them. */
import { PassThrough } from "node:stream";
import { type Cli, createOutputs } from "../../src/cli/cli.ts";
import { EngineClient } from "../../src/cli/client.ts";
import { resolveEndpoint } from "../../src/cli/host.ts";
import { provideImages } from "../../src/features/builds/cli/provide-images.ts";
import type { ImageSource, ProvideOptions } from "../../src/features/builds/model/source.ts";

export interface Provided {
  readonly references: readonly (string | null)[];
  readonly areNew: readonly boolean[];
  readonly output: string;
}

export interface Client extends Partial<ProvideOptions> {
  /** Selects the daemon and the user. */
  readonly env: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  readonly onOutput?: (output: string) => void;
}

/** An error includes the output. */
export async function provide(
  { env, signal = new AbortController().signal, onOutput, ...settings }: Client,
  directory: string,
  sources: readonly ImageSource[],
): Promise<Provided> {
  const unset = { host: null, context: null, tls: null, tlsVerify: null };
  const files = { caFile: null, certFile: null, keyFile: null };
  const engine = new EngineClient(resolveEndpoint({ ...unset, ...files }, env));
  let output = "";
  const stream = new PassThrough().on("data", (chunk) => {
    output += String(chunk);
    onOutput?.(output);
  });
  const terminal = { out: stream, err: stream, input: () => new PassThrough(), env, now: Date.now };
  const cli: Cli = { ...terminal, ...createOutputs(terminal, []), engine: () => engine, signal };
  const defaults = { stack: "shop", runsBuilds: true, withRegistryAuth: false, isQuiet: false };
  try {
    const images = await provideImages(cli, sources, { ...defaults, directory, ...settings });
    const references = images.map(({ reference }) => reference);
    return { references, areNew: images.map(({ isNew }) => isNew), output };
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${output}`, { cause: error });
  } finally {
    engine.close();
  }
}
