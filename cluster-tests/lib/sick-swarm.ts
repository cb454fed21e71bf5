/** A test swarm with the commands that the tests of node conditions need. */
import { join } from "node:path";
import { must, programs, until } from "./command.ts";
import { Swarm } from "./swarm.ts";

const waitMs = 90_000;

export class SickSwarm extends Swarm {
  async shoal(machine: string, ...args: string[]): Promise<string> {
    const env = {
      ...this.dockerEnvironment(machine),
      SHOAL_HOST: `unix://${this.socket(machine)}`,
    };
    return await must(join(programs, "shoal"), args, { env });
  }

  async createService(...args: string[]): Promise<void> {
    const quick = ["--no-resolve-image", "--stop-signal", "KILL", "--restart-delay", "200ms"];
    await this.docker(this.managers[0] ?? "", "service", "create", "-d", ...quick, ...args);
  }

  /** Replaces all tasks of a service. A leader with a condition may refuse until it has handed over. */
  async update(manager: string, service: string): Promise<void> {
    const start = () => this.docker(manager, "service", "update", "-d", "--force", service);
    await until(`the update of ${service} to be accepted`, start, waitMs);
    await this.updateCompleted(manager, service);
  }

  async updateCompleted(manager: string, service: string): Promise<void> {
    type Row = { readonly UpdateStatus?: { readonly State: string; readonly Message: string } };
    const check = async () => {
      const { UpdateStatus: status } = await this.api<Row>(manager, `/services/${service}`);
      if (status?.State === "completed") return true;
      throw new Error(`${status?.Message}\n${JSON.stringify(await this.tasks(manager, service))}`);
    };
    await until(`the update of ${service} to complete`, check, waitMs);
  }

  /** Waits for a warning of `docker info` that contains `subject` and matches `details`. */
  async warning(machine: string, subject: string, details: RegExp): Promise<string> {
    const find = async () => {
      const { Warnings } = await this.api<{ Warnings: string[] }>(machine, "/info");
      const found = Warnings.find((text) => text.includes(subject) && details.test(text));
      if (found === undefined) throw new Error(Warnings.join("\n"));
      return found;
    };
    return await until(`the warning "${subject}"`, find, waitMs);
  }

  /** Waits until every node is ready and has no condition. */
  async allWell(manager: string): Promise<void> {
    const check = async () => {
      const statuses = (await this.nodes(manager)).map(({ Status }) => Status);
      if (statuses.every((one) => one.State === "ready" && !("Conditions" in one))) return true;
      throw new Error(JSON.stringify(statuses));
    };
    await until("all nodes to be well", check, waitMs);
  }

  /** Returns the machine of each running task. */
  async runningOn(manager: string, service: string): Promise<readonly string[]> {
    const nodes = await this.nodes(manager);
    return (await this.running(manager, service)).map(
      ({ NodeID }) => nodes.find(({ ID }) => ID === NodeID)?.Description.Hostname ?? "",
    );
  }

  /** Kills one task, and waits until the manager knows of it. */
  async killTask(manager: string, service: string): Promise<void> {
    const [task] = await this.running(manager, service);
    const [machine = ""] = await this.runningOn(manager, service);
    await this.docker(machine, "kill", task?.Status.ContainerStatus?.ContainerID ?? "");
    await until(
      "the killed task to be noticed",
      async () => (await this.running(manager, service)).every(({ ID }) => ID !== task?.ID) || null,
    );
  }
}
