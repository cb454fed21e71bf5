/** Keeps the secrets that a build has received out of its output and its errors. */
import type { BuildBackend, BuildLine, BuildOutput, BuildRequest } from "../../backend/builds.ts";
import { mapText } from "../../lib/advice.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { MaskedStream, SecretValues } from "../../lib/secret-mask.ts";
import { runInSlices } from "../../lib/time-slices.ts";

export function withMaskedSecrets(build: BuildBackend["build"]): BuildBackend["build"] {
  return async (request, emit) => {
    const values = new SecretValues();
    const output = new MaskedOutput(values, emit);
    try {
      const outcome = await build(noteSecrets(request, values), (line) => output.emit(line));
      if ("imageId" in outcome) return outcome;
      const { exitCode, message, reason } = outcome;
      return { exitCode, message: values.mask(message), reason: values.mask(reason) };
    } catch (error) {
      if (!(error instanceof ShoalError) || values.mask(error.message) === error.message)
        throw error;
      throw failure(
        error.code,
        mapText(error.advice, (text) => values.mask(text)),
      );
    }
  };
}

function noteSecrets(request: BuildRequest, values: SecretValues): BuildRequest {
  const { client } = request;
  if (client === null) return request;
  return {
    ...request,
    client: {
      files: (directory, filter) => client.files(directory, filter),
      upload: (address) => client.upload(address),
      hasAgent: (id) => client.hasAgent(id),
      agent: (id) => client.agent(id),
      credentials: (domain) => client.credentials(domain),
      async secret(id) {
        const secret = await client.secret(id);
        if (secret !== null) await runInSlices(values.add(secret), request.signal);
        return secret;
      },
    },
  };
}

class MaskedOutput {
  readonly #values: SecretValues;
  readonly #emit: (line: BuildLine) => Promise<void>;
  /** The streams of the commands that are running, by their step and their name. */
  readonly #streams = new Map<string, { line: BuildOutput; text: MaskedStream }>();

  constructor(values: SecretValues, emit: (line: BuildLine) => Promise<void>) {
    this.#values = values;
    this.#emit = emit;
  }

  async emit(line: BuildLine): Promise<void> {
    if ("outputStep" in line && line.warning === undefined) {
      const key = `${line.outputStep} ${line.stream}`;
      const stream = this.#streams.get(key) ?? { line, text: new MaskedStream(this.#values) };
      this.#streams.set(key, stream);
      return await this.#emitText(line, stream.text.push(line.text));
    }
    if (!("state" in line)) return await this.#emit(line);
    for (const [key, stream] of this.#streams) {
      if (stream.line.outputStep !== line.step) continue;
      this.#streams.delete(key);
      await this.#emitText(stream.line, stream.text.end());
    }
    await this.#emit({ ...line, error: this.#values.mask(line.error) });
  }

  async #emitText(line: BuildOutput, text: string): Promise<void> {
    if (text !== "") await this.#emit({ ...line, text });
  }
}
