/** Gets the ID token of the pipeline job in which the CLI runs. */
import type { Cli } from "../../../cli/cli.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { fetchJson } from "./connect.ts";

/** Returns null outside a pipeline. Throws in one that has no token, because no person would confirm. */
export async function findJobToken(cli: Cli, audience: string): Promise<string | null> {
  const { env } = cli;
  const given = env["SHOAL_ID_TOKEN"]?.trim();
  if (given === "") {
    throw failure(
      "invalid",
      `SHOAL_ID_TOKEN is empty; set it to an ID token with the audience ${audience}, or unset it`,
    );
  }
  if (given !== undefined) return given;
  const [url, bearer] = [
    env["ACTIONS_ID_TOKEN_REQUEST_URL"],
    env["ACTIONS_ID_TOKEN_REQUEST_TOKEN"],
  ];
  if (url && bearer) return await requestToken(cli, url, bearer, audience);
  if (env["GITHUB_ACTIONS"] === "true") {
    throw failure(
      "invalid",
      "this job may not request an ID token; add `id-token: write` to the permissions of the workflow. The pull requests of forks never get one",
    );
  }
  if (env["GITLAB_CI"] === "true") {
    throw failure(
      "invalid",
      `this job has no ID token; add \`id_tokens: {SHOAL_ID_TOKEN: {aud: "${audience}"}}\` to it`,
    );
  }
  return null;
}

async function requestToken(
  cli: Cli,
  url: string,
  bearer: string,
  audience: string,
): Promise<string> {
  try {
    const query = `${url.includes("?") ? "&" : "?"}audience=${encodeURIComponent(audience)}`;
    const headers = { authorization: `Bearer ${bearer}`, accept: "application/json" };
    const { status, body } = await fetchJson(cli, `${url}${query}`, headers);
    const value = (body as { value?: unknown } | null)?.value;
    if (status === 200 && typeof value === "string") return value;
    throw new Error(`the service responded with status ${status}, and without a token`);
  } catch (error) {
    throw failure(
      "unavailable",
      `requesting the job's ID token: ${errorMessage(error)}; run the job again`,
    );
  }
}
