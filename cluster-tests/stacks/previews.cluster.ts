/**
 * Follows the guides "Deploy from a pipeline" and "Preview each pull request" with their own commands,
 * files and workflows. The jobs get their tokens from a stand-in for GitHub, and have no other secret.
 */
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { Browser } from "../../soak/nodes/browser.ts";
import {
  type GitHubTokens,
  startGitHubTokens,
  startGitLabTokens,
} from "../../src/features/login/testing/github-tokens.ts";
import {
  type NodeProvider,
  startNodeProvider,
} from "../../src/features/login/testing/node-provider.ts";
import { client } from "../../src/features/login/testing/provider.ts";
import { isLong, programs, run, until } from "../lib/command.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { buildPostgres, hasPostgres } from "../lib/postgres-image.ts";
import { findHostAddress } from "../lib/receivers.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { readPage } from "../lib/tutorial.ts";

/** The first step is slow and shared by all commits, like the installation of dependencies. */
const application = {
  Dockerfile: `FROM postgres:15
RUN date +%s%N | tee /installed
WORKDIR /app
COPY migrate schema.sql serve ./
STOPSIGNAL SIGKILL
CMD ["./serve"]`,
  migrate: "#!/bin/sh\nexec psql --set=ON_ERROR_STOP=1 --file=schema.sql",
  serve: `#!/bin/sh -e
psql -Atc 'SELECT * FROM customers' >/tmp/index.html
exec httpd -f -p 8000 -h /tmp`,
};
const schema = "CREATE TABLE IF NOT EXISTS customers (id int, name text, email text);";
const migration = "ALTER TABLE customers ADD IF NOT EXISTS tier text DEFAULT 'gold';";

describe.runIf(isLong && hasPostgres)("with --long and postgresql-15", { timeout: 400_000 }, () => {
  const swarm = testSwarm("guide", 1, 2);
  const volumes = new ManagedVolumes(swarm);
  const browser = new Browser();
  let github: GitHubTokens;
  let gitlab: GitHubTokens;
  let people: NodeProvider;
  let address = "";
  let jobCount = 0;

  async function shell(script: string, env: Record<string, string>, cwd = swarm.storage) {
    const options = {
      cwd,
      timeoutMs: 240_000,
      env: { PATH: `${programs}:${process.env["PATH"]}`, ...env },
    };
    const { code, out, err } = await run("bash", ["-eo", "pipefail", "-c", script], options);
    expect(code, `${script}\n${out}${err}`).toBe(0);
    return out + err;
  }
  const asAdmin = async (script: string) =>
    (await shell(script, swarm.dockerEnvironment(volumes.manager))).trim();
  const query = (stack: string, sql: string) =>
    asAdmin(`shoal service exec ${stack}_db psql -Atc "${sql}"`);

  /** Returns the code blocks of a page, with this swarm's addresses. The programs are already installed. */
  async function readBlocks(path: string): Promise<readonly string[]> {
    const page = (await readPage(path, { addresses: [], releaseUrl: "" }))
      .replace(/^ *curl .*install\.sh.*\n/gm, "")
      .replaceAll("https://token.actions.githubusercontent.com", `--ca github.pem ${github.url}`)
      .replaceAll("https://gitlab.com", `--ca gitlab.pem ${gitlab.url}`)
      .replaceAll("manager1.example.com", address)
      .replaceAll("example.com", "example.test");
    return [...page.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, text = ""]) => text);
  }

  /** Runs a script in a new checkout and home directory. */
  async function runJob(
    script: string,
    files: Record<string, string>,
    env: Record<string, string>,
  ) {
    const home = join(swarm.storage, `job-${++jobCount}`);
    await mkdir(join(home, "checkout"), { recursive: true });
    for (const [name, text] of Object.entries({ ...application, ...files })) {
      await writeFile(join(home, "checkout", name), text, { mode: 0o755 });
    }
    const fingerprint = await asAdmin("shoal issuer inspect --format '{{.CAFingerprint}}' github");
    const computer = {
      HOME: home,
      DOCKER_HOST: "",
      DOCKER_CONFIG: "",
      GITHUB_PATH: join(home, "path"),
      SSL_CERT_FILE: join(swarm.storage, "github.pem"),
    };
    const commands = script.replace("sha256:FINGERPRINT", fingerprint);
    return await shell(commands, { ...computer, ...env }, join(home, "checkout"));
  }

  /** Runs the steps of the guide's workflow whose conditions hold for the event. */
  async function runWorkflow(number: number, action: string, sql = schema + migration) {
    const [project = "", , preview = "", workflow = ""] = await readBlocks(
      "docs/operate/previews.md",
    );
    expect(workflow).not.toContain("secrets.");
    const job = parse(workflow.replaceAll(/\$\{\{ github.event.number \}\}/g, String(number))).jobs
      .preview;
    const applies = (condition: string | undefined) => {
      const [, operator, value] = /^github.event.action (..) '(\w+)'$/.exec(condition ?? "") ?? [];
      return condition === undefined || (operator === "==") === (value === action);
    };
    const steps: { if?: string; run?: string }[] = job.steps;
    const script = steps.flatMap((step) => (applies(step.if) && step.run) || []).join("\n");
    const files = { "compose.yaml": project, "preview.yaml": preview, "schema.sql": sql };
    const claims = { event_name: "pull_request", ref: `refs/pull/${number}/merge` };
    return await runJob(script, files, { ...job.env, ...github.createJob(claims) });
  }

  /** Opens a site as a person would, and returns its text. */
  async function visit(host: string): Promise<string> {
    const cookies = new Map<string, string[]>();
    let url = new URL(`https://${host}/`);
    for (let count = 0; count < 10; count++) {
      if (url.origin === people.url) url = await people.signInOverHttp(url, "ann");
      const jar = cookies.get(url.host) ?? [];
      const headers = { accept: "text/html", cookie: jar.join("; ") };
      const page = await browser.visit(address, {
        host: url.host,
        path: url.pathname + url.search,
        headers,
      });
      cookies.set(url.host, [...jar, ...(page.headers["set-cookie"]?.split(";", 1) ?? [])]);
      if (page.headers["location"] === undefined) return `${page.status} ${page.body.trim()}`;
      url = new URL(page.headers["location"], url);
    }
    throw new Error(`${host} redirects without end`);
  }

  /** The names of each node's volumes, images and layers. */
  async function listHoldings(): Promise<readonly string[]> {
    const paths = ["volumes", "layers/sha256", "images/records", "images/build-mounts"];
    const lists = swarm.machines.flatMap((machine) =>
      paths.map(async (path) => {
        const names = await readdir(join(volumes.directory(machine), "..", path)).catch(() => []);
        return names
          .filter((name) => name !== ".copies")
          .map((name) => `${machine} ${path}/${name}`);
      }),
    );
    return (await Promise.all(lists)).flat().sort();
  }

  beforeAll(async () => {
    address = (await swarm.addresses()).get(volumes.manager) ?? "";
    const host = await findHostAddress(swarm);
    github = await startGitHubTokens(host);
    gitlab = await startGitLabTokens(host);
    await writeFile(join(swarm.storage, "gitlab.pem"), gitlab.caPem);
    people = await startNodeProvider({
      address: host,
      redirectUris: ["https://swarm.test/login/callback"],
    });
    await writeFile(join(swarm.storage, "github.pem"), github.caPem);
    await writeFile(join(swarm.storage, "people.pem"), people.caPem);
    // Every node has the same image, so that a build has no base image to fetch.
    const archive = join(swarm.storage, "image.tar");
    await swarm.docker(volumes.manager, ...(await buildPostgres(swarm.storage)));
    await swarm.docker(volumes.manager, "save", "--output", archive, "postgres:15");
    for (const worker of swarm.workers) await swarm.docker(worker, "load", "--input", archive);
    await asAdmin(`mkdir repository
printf 'RESTIC_REPOSITORY=%s/repository\\nRESTIC_PASSWORD=password\\n' "$PWD" | shoal secret create offsite -
echo ${client.secret} | shoal secret create oidc_client -
shoal swarm update --http-dashboard swarm.test
shoal issuer add --ca people.pem corp ${people.url} --client-id ${client.id} --secret oidc_client`);
  }, 120_000);
  afterAll(async () => {
    await Promise.all([github?.stop(), gitlab?.stop(), people?.stop()]);
  });

  test("the pipelines of GitHub and GitLab deploy production", async () => {
    const [createUser = "", , trustGitHub, workflow = "", trustGitLab, pipeline = ""] =
      await readBlocks("docs/start/proxy-and-pipeline.md");
    const [project = ""] = await readBlocks("docs/operate/previews.md");
    await asAdmin(
      `${createUser.replace("shop.example", "shop.example.test")}${trustGitHub}${trustGitLab}`,
    );
    const files = { "compose.yaml": project, "schema.sql": schema };
    const script = parse(workflow).jobs.deploy.steps.at(-1).run;
    const output = await runJob(script, files, { DB_PASSWORD: "sesame", ...github.createJob() });
    expect(output).toContain("Routing https://shop.example.test");

    const aud = await asAdmin("shoal issuer inspect --format '{{.Audience}}' gitlab");
    const claims = {
      aud,
      project_id: "42",
      project_path: "acme/site",
      ref: "main",
      ref_protected: "true",
    };
    const env = { DB_PASSWORD: "sesame", SHOAL_ID_TOKEN: gitlab.sign(claims) };
    expect(await runJob(parse(pipeline).deploy.script[0], files, env)).toContain(
      "Logged in as shop-ci (acme/site)",
    );
    await query("shop", "INSERT INTO customers VALUES (1, 'Ada', 'ada@real.test')");
    expect(await asAdmin("shoal stack history shop")).toContain("shop-ci (acme/shop)");
  });

  test("the workflow builds, copies the data, scrubs and migrates it, and removes everything", async () => {
    const [, setUp = ""] = await readBlocks("docs/operate/previews.md");
    await asAdmin(setUp.replace(/^shoal issuer add.*\n/, ""));
    const before = await listHoldings();
    const output = await runWorkflow(42, "opened");
    expect(output).toMatch(
      /volume shop-pr-42_db starts as a copy of snapshot \w+ of volume shop_db/,
    );
    expect(output).toMatch(/Stack shop-pr-42 expires at/);
    expect(output).toContain("Routing https://shop-pr-42.preview.example.test");
    const host = "shop-pr-42.preview.example.test";
    expect((await browser.visit(address, { host, path: "/" })).status).toBe(401);
    expect(await visit(host)).toBe("200 1|Customer 1|1@example.invalid|gold");
    expect(await query("shop", "SELECT * FROM customers")).toBe("1|Ada|ada@real.test");
    const outside = new URL(people.url);
    const probe = `timeout 3 nc ${outside.hostname} ${outside.port} </dev/null && echo open || echo closed`;
    const reach = (stack: string) =>
      asAdmin(`shoal service exec ${stack}_web sh -c '${probe}' 2>/dev/null`);
    expect([await reach("shop"), await reach("shop-pr-42")]).toEqual(["open", "closed"]);

    await query("shop-pr-42", "INSERT INTO customers VALUES (2, 'Test', 'tester@corp.test')");
    await runWorkflow(
      42,
      "synchronize",
      `${schema}${migration} UPDATE customers SET tier = 'tin'; ALTER TABLE customers RENAME email TO mail;`,
    );
    // The job that scrubs the copy names a column that is gone now.
    await runWorkflow(42, "synchronize", schema);
    expect(await visit(host)).toMatch(/^200 1\|Customer 1\|.*\|tin\n2\|Test\|.*\|tin$/);

    await runWorkflow(43, "opened");
    const installed = (stack: string) => asAdmin(`shoal service exec ${stack}_web cat /installed`);
    expect(await installed("shop-pr-43")).toBe(await installed("shop-pr-42"));
    expect(await installed("shop-pr-43")).not.toBe(await installed("shop"));

    const login = `shoal login --ca sha256:FINGERPRINT --user previews ${address}`;
    // A preview that has lost its end date gets one again by the advised commands.
    const [project = "", , preview = ""] = await readBlocks("docs/operate/previews.md");
    const files = { "compose.yaml": project, "preview.yaml": preview, "schema.sql": schema };
    const deploy = "shoal stack deploy -f compose.yaml -f preview.yaml shop-pr-43 --expires";
    const followAdvice = `eval "$( (${deploy} 1d 2>&1 || true) | sed -n 's/.*start again, run "\\(.*\\)"/\\1/p')"`;
    const steps = [
      ...[`${deploy} never`, followAdvice, `${deploy} 1d`],
      ...[
        `${deploy} never`,
        "shoal stack rm shop-pr-43",
        `until ${followAdvice}; do sleep 1; done`,
        `${deploy} 1d`,
      ],
    ];
    await runJob(
      [login, ...steps].join("\n"),
      files,
      github.createJob({ event_name: "pull_request" }),
    );

    for (const number of [42, 43, 43]) await runWorkflow(number, "closed");
    expect(await asAdmin("shoal stack ls --format '{{.Name}}'")).toBe("shop");
    await until("the nodes to hold what they held before", async () => {
      const now = await listHoldings();
      const differences = [...before, ...now].filter(
        (item) => !before.includes(item) || !now.includes(item),
      );
      if (differences.length > 0) throw new Error(`these differ: ${differences.join(", ")}`);
      return true;
    });
  });
});
