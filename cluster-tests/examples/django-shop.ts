/** Writes releases of examples/django on a test swarm, and checks what the stack `shop` runs. */
import { appendFile, cp, readFile, writeFile } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { join } from "node:path";
import { expect } from "vitest";
import { checkout, type Outcome, programs, run, until } from "../lib/command.ts";
import { buildDjangoBase } from "../lib/example-images.ts";
import { buildPostgres } from "../lib/postgres-image.ts";
import { findHostAddress, listenForWebhooks, type WebhookServer } from "../lib/receivers.ts";
import { isRunning, Services, type TaskRow } from "../lib/services.ts";
import type { Swarm } from "../lib/swarm.ts";
import { Orders } from "./django-orders.ts";

export const deploymentMsMax = 150_000;
export type ReleaseKind = "good" | "failed migration" | "crashing worker" | "status 500";

/** What a failed deployment prints about its cause. */
export const causes: Readonly<Record<Exclude<ReleaseKind, "good">, RegExp>> = {
  "failed migration": /DataError: division by zero/,
  "crashing worker": /RuntimeError: the worker is broken/,
  "status 500": /HTTP errors/,
};

const replicas = { shop_web: 2, shop_worker: 1 } as const;

/** Replaces Django's command with one that first reports its run to the test, and waits for the reply. */
const reportingMigrate = (url: string) => `from urllib.request import urlopen
from django.conf import settings
from django.core.management.commands import migrate

class Command(migrate.Command):
    def handle(self, *args, **options):
        urlopen("${url}/" + settings.RELEASE, timeout=150).read()
        super().handle(*args, **options)
`;

const migration = (column: string, sql: string) => `from django.db import migrations, models

class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [
        migrations.AddField("order", "${column}", models.TextField(null=True)),
        migrations.RunSQL("${sql}"),
    ]
`;

export class Shop {
  readonly swarm: Swarm;
  readonly orders: Orders = new Orders();
  /** The copy of the example in which the guide's commands run. */
  readonly directory: string;
  /** The manager that receives the commands. */
  manager: string;
  addresses: ReadonlyMap<string, string> = new Map();
  /** The release of each run of `manage.py migrate`, whether or not it changed the database. */
  readonly stepRuns: string[] = [];
  #heldSteps: ServerResponse[] | null = null;
  #stepServer: WebhookServer | undefined;
  #guide = "";
  #editProject = (text: string) => text;
  /** The guide has the releases 1 to 3. */
  #lastRelease = 3;

  constructor(swarm: Swarm) {
    this.swarm = swarm;
    this.directory = join(swarm.storage, "django");
    this.manager = swarm.managers[0] ?? "";
  }

  get services(): Services {
    return new Services(this.swarm, this.manager);
  }

  get environment(): Record<string, string> {
    const path = `${programs}:${process.env["PATH"]}`;
    return { ...this.swarm.dockerEnvironment(this.manager), PATH: path, no_proxy: "*" };
  }

  /** Imports the base images, and copies the example. `editProject` changes its Compose file. */
  async prepare(editProject = (text: string): string => text): Promise<void> {
    this.#editProject = editProject;
    const { swarm } = this;
    const [base, postgres] = await Promise.all([
      buildDjangoBase(swarm.storage),
      buildPostgres(swarm.storage),
    ]);
    await Promise.all([postgres, base].map((args) => swarm.docker(this.manager, ...args)));
    this.addresses = await swarm.addresses();
    this.#stepServer = await listenForWebhooks(await findHostAddress(swarm), ({ path }, reply) => {
      this.stepRuns.push(path.slice(1));
      return this.#heldSteps?.push(reply) && "handled";
    });
    const guide = await readFile(join(checkout, "docs/operate/deploy-an-application.md"), "utf8");
    this.#guide = guide.replaceAll("192.0.2.11", this.addresses.get(this.manager) ?? "");
    await this.#copyExample(this.directory);
    const repository = `RESTIC_REPOSITORY=${swarm.storage}/backups\nRESTIC_PASSWORD=b4ckup-key\n`;
    // The guide continues the tutorial, which has created this secret.
    await this.expectExit(0, `printf '${repository}' | shoal secret create backups -`);
  }

  close(): void {
    this.#stepServer?.close();
  }

  async #copyExample(directory: string): Promise<void> {
    await cp(join(checkout, "examples/django"), directory, { recursive: true });
    const command = join(directory, "shop/management/commands/migrate.py");
    await writeFile(command, reportingMigrate(this.#stepServer?.url ?? ""));
    const project = join(directory, "compose.yaml");
    await writeFile(project, this.#editProject(await readFile(project, "utf8")));
  }

  /** Returns the code blocks of one language under a numbered heading of the guide. */
  readGuide(heading: string, language = "sh"): readonly string[] {
    const section = this.#guide
      .split(/^## (?:\d+\. )?/m)
      .find((text) => text.startsWith(`${heading}\n`));
    const blocks = [...(section ?? "").matchAll(/^```(\w+)\n(.*?)^```$/gms)]
      .filter(([, name]) => name === language)
      .map(([, , text = ""]) => text);
    expect(blocks, `the ${language} blocks under ${heading}`).not.toEqual([]);
    return blocks;
  }

  /** Runs a script in the example's directory. Its errors are part of `out`. */
  shell(script: string): Promise<Outcome> {
    const args = ["-eo", "pipefail", "-c", `exec 2>&1; cd ${this.directory}\n${script}`];
    return run("bash", args, { env: this.environment, timeoutMs: deploymentMsMax });
  }

  /** Runs a script that must exit with `code`, and returns its output. */
  async expectExit(code: number, script: string): Promise<string> {
    const outcome = await this.shell(script);
    expect(outcome.code, `${script}\n${outcome.out}`).toBe(code);
    return outcome.out;
  }

  /** Deploys release 1 with the guide's commands, and returns their output. */
  async deployFirstRelease(): Promise<string> {
    const output = await this.expectExit(0, this.readGuide("Deploy the first release").join(""));
    this.orders.ca = await readFile(join(this.directory, "ca.pem"), "utf8");
    return output;
  }

  /** Writes a release whose code needs a column that its migration adds, and returns its number. */
  async write(kind: ReleaseKind): Promise<string> {
    const release = String(++this.#lastRelease);
    const directory = this.directoryOf(release);
    const column = `added_in_${release}`;
    const append = (file: string, text: string) => appendFile(join(directory, "shop", file), text);
    await this.#copyExample(directory);
    await writeFile(join(directory, "shop/release.py"), `RELEASE = "${release}"\n`);
    await append("models.py", `    ${column} = models.TextField(null=True)\n`);
    const sql = kind === "failed migration" ? "SELECT 1 / 0" : "SELECT 1";
    await append(`migrations/0002_${column}.py`, migration(column, sql));
    if (kind === "crashing worker") {
      await append("management/commands/worker.py", 'raise RuntimeError("the worker is broken")\n');
    }
    if (kind === "status 500") await append("views.py", "create_order = lambda request: 1 / 0\n");
    return release;
  }

  directoryOf(release: string): string {
    return `${this.directory}-${release}`;
  }

  /** Makes steps wait before they migrate, until the returned function is called. */
  holdSteps(): () => void {
    const held: ServerResponse[] = [];
    this.#heldSteps = held;
    return () => {
      this.#heldSteps = null;
      for (const reply of held.splice(0)) reply.end();
    };
  }

  /** Runs a statement in the database's container, and returns the rows. */
  async query(sql: string): Promise<readonly string[]> {
    const psql = ["psql", "-U", "postgres", "-Atc", sql, "shop"];
    return (await this.services.docker("exec", "shop_db.1", ...psql)).split("\n");
  }

  async hasColumn(name: string): Promise<boolean> {
    const sql = "SELECT attname FROM pg_attribute WHERE attrelid = 'shop_order'::regclass";
    return (await this.query(sql)).includes(name);
  }

  async expectNoLostOrder(): Promise<void> {
    const stored = new Set(await this.query("SELECT id, item FROM shop_order"));
    expect(this.orders.acknowledged.filter((order) => !stored.has(order))).toEqual([]);
  }

  /** Returns the tasks of a service that are meant to run. */
  async liveTasks(service: string): Promise<readonly TaskRow[]> {
    return (await this.services.rows(service)).filter((task) => task.DesiredState === "running");
  }

  /** Checks, without waiting, that the specs and the tasks of the application have this release. */
  async expectRelease(release: string): Promise<void> {
    const format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
    const names = [...Object.keys(replicas), "shop_report"];
    const specs = await this.services.docker("service", "inspect", "--format", format, ...names);
    const images = specs.split("\n");
    const [image] = images;
    expect(images).toEqual(names.map(() => image));
    for (const [name, count] of Object.entries(replicas)) {
      const tasks = (await this.liveTasks(name)).map(
        ({ Spec, Status }) => `${Spec.ContainerSpec.Image} ${Status.State}`,
      );
      expect(tasks, name).toEqual(Array(count).fill(`${image} running`));
    }
    const source = await this.services.docker("exec", "shop_worker.1", "cat", "shop/release.py");
    expect(source).toBe(`RELEASE = "${release}"`);
  }

  /** Kills a task of the site and the worker, and checks that both return with this release and work. */
  async expectHealing(release: string): Promise<void> {
    const { services } = this;
    const hosts = await services.hosts();
    const heal = async ([name, count]: readonly [string, number]) => {
      const [victim] = await this.liveTasks(name);
      const container = victim?.Status.ContainerStatus?.ContainerID ?? "";
      await this.swarm.docker(hosts.get(victim?.NodeID ?? "") ?? "", "kill", container);
      await services.until(name, "a replacement of the killed task", (tasks) => {
        const live = tasks.filter((task) => task.DesiredState === "running" && isRunning(task));
        return live.filter(({ ID }) => ID !== victim?.ID).length === count || null;
      });
    };
    await Promise.all(Object.entries(replicas).map(heal));
    await this.expectRelease(release);
    expect(await this.orders.place(this.addresses.get(this.manager) ?? "")).toBe(release);
    await until("the worker to ship all orders", async () => {
      const [waiting] = await this.query(
        "SELECT count(*) FROM shop_order WHERE shipped_at IS NULL",
      );
      return waiting === "0" || null;
    });
  }
}
