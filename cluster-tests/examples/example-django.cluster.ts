/**
 * Follows the guide "Deploy an application" with examples/django, while customers place orders. Then
 * it deploys releases that fail after their migrations. Each test continues from the previous one.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { must, until } from "../lib/command.ts";
import { hasDjango } from "../lib/example-images.ts";
import { hasPostgres } from "../lib/postgres-image.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { causes, Shop } from "./django-shop.ts";

describe.skipIf(!hasDjango || !hasPostgres)("the Django example", () => {
  const swarm = testSwarm("django", 3, 0);
  const shop = new Shop(swarm);
  /** The number of orders that the site had acknowledged before the backup of release 2. */
  let ordersInSnapshot = 0;
  let rollbackOutput = "";

  /** Runs a script while orders arrive through every node, and checks that none is lost. */
  async function runUnderLoad(code: number, script: string) {
    let output = "";
    const failures = await shop.orders.during([...shop.addresses.values()], async () => {
      output = await shop.expectExit(code, script);
    });
    await shop.expectNoLostOrder();
    return { output, failures };
  }

  const followGuide = (code: number, heading: string) =>
    runUnderLoad(code, shop.readGuide(heading).join(""));

  /** Checks that the output has the lines that the guide shows, in their order. */
  function expectDocumented(output: string, heading: string): void {
    const withoutIds = (text: string) => text.replace(/\b[0-9a-f]{8}\b/g, "ID");
    let rest = withoutIds(output);
    for (const line of withoutIds(shop.readGuide(heading, "text").join("")).trim().split("\n")) {
      expect(rest).toContain(line);
      rest = rest.slice(rest.indexOf(line) + line.length);
    }
  }

  const listTasks = async (...services: string[]) =>
    (await Promise.all(services.map((name) => shop.liveTasks(name)))).flat().map(({ ID }) => ID);

  beforeAll(async () => {
    await shop.prepare();
    // The other tests of the example run it with the host's IDs.
    await shop.expectExit(0, "shoal swarm update --userns on");
  });
  afterAll(() => shop.close());

  test("the first deployment migrates once, and serves the site", async () => {
    const output = await shop.deployFirstRelease();
    expect(output).toContain("Applying shop.0001_initial... OK");
    expect(output).toContain('{"release": "1", "id": 2}');
    expect(shop.stepRuns).toEqual(["1"]);
    await shop.expectRelease("1");
  });

  test("a good release migrates once after a backup, and costs no request", async () => {
    const database = await listTasks("shop_db");
    await shop.orders.place(shop.addresses.get(shop.manager) ?? "");
    ordersInSnapshot = shop.orders.acknowledged.length;
    const { output, failures } = await followGuide(0, "Release a migration");
    expect(failures).toEqual([]);
    expectDocumented(output, "Release a migration");
    expect(output).toMatch(/Volume shop_db has the snapshot .*Applying shop\.0002/s);
    expect(output.trim().split("\n").at(-1)).toContain("https://shop.test");
    expect(shop.stepRuns).toEqual(["1", "2"]);
    await shop.expectRelease("2");
    expect(await listTasks("shop_db")).toEqual(database);
    expect(await shop.services.rows("shop_report")).toEqual([]);
  });

  test("a failed migration replaces no task, and costs no request", async () => {
    const tasks = await listTasks("shop_web", "shop_worker", "shop_db");
    const { output, failures } = await followGuide(1, "See a release fail");
    expect(failures).toEqual([]);
    expectDocumented(output, "See a release fail");
    expect(output).toContain("Returning stack shop to revision 2");
    expect(await listTasks("shop_web", "shop_worker", "shop_db")).toEqual(tasks);
    await shop.expectRelease("2");
    await shop.expectHealing("2");
    expect(shop.stepRuns).toEqual(["1", "2", "3"]);
  });

  test("a rollback runs no migration, keeps the data, and costs no request", async () => {
    const { output, failures } = await followGuide(0, "Roll back");
    rollbackOutput = output;
    expectDocumented(output, "Roll back");
    expect(failures).toEqual([]);
    await shop.expectRelease("1");
    expect(await shop.hasColumn("note")).toBe(true);
    expect(shop.stepRuns).toEqual(["1", "2", "3"]);
  });

  test("the command that the rollback prints restores the data from before the migration", async () => {
    const commands = rollbackOutput.match(/shoal volume restore[\w -]+/g) ?? [];
    expect(commands, rollbackOutput).toHaveLength(1);
    await shop.expectExit(0, commands.join("\n"));
    shop.orders.acknowledged.splice(ordersInSnapshot);
    for (const address of shop.addresses.values()) {
      expect(await until("the restored site", () => shop.orders.place(address))).toBe("1");
    }
    expect(await shop.hasColumn("note")).toBe(false);
    await shop.expectNoLostOrder();
  });

  test("a console, exec and forward reach the database", async () => {
    const [shell = "", exec = "", forward = ""] = shop.readGuide("Work inside the application");
    const [count = ""] = await shop.query("SELECT count(*) FROM shop_order");
    const input = `from shop.models import Order; print("orders:", Order.objects.count()); exit()`;
    // `script` gives the command a terminal.
    const [typed, selected] = await Promise.all([
      shop.expectExit(0, `echo '${input}' | script -qec '${shell.trim()}' /dev/null`),
      shop.expectExit(0, exec),
    ]);
    expect(typed).toContain(`orders: ${count}`);
    expect(selected).toMatch(new RegExp(`^ +${count}$`, "m"));

    const env = { ...process.env, ...shop.environment };
    const forwarder = spawn("sh", ["-c", `exec ${forward}`], { env, stdio: "ignore" });
    const exited = once(forwarder, "exit");
    try {
      const login = await shop.services.docker(
        "exec",
        "shop_web.1",
        "cat",
        "/run/secrets/db_login",
      );
      const psql = ["-Atc", "SELECT count(*) FROM shop_order"];
      const url = `postgresql://${login}@127.0.0.1:15432/shop`;
      expect(await until("the forwarded port", () => must("psql", [...psql, url]))).toBe(count);
    } finally {
      forwarder.kill("SIGINT");
      await exited;
    }
  });

  test("a change of the password costs no request, and leaves the database running", async () => {
    const database = await listTasks("shop_db");
    const { failures } = await followGuide(0, "Change the database's password");
    expect(failures).toEqual([]);
    const users = await shop.query("SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL");
    expect(users).toEqual(["shop_b"]);
    expect(await listTasks("shop_db")).toEqual(database);
    expect(await shop.services.rows("shop_report")).toEqual([]);
    expect(shop.stepRuns).toEqual(["1", "2", "3"]);
  });

  test.each(["crashing worker", "status 500"] as const)(
    "after a release with a %s, every service returns to the last good revision",
    async (kind) => {
      const earlierRuns = [...shop.stepRuns];
      const release = await shop.write(kind);
      const deploy = `cd ${shop.directoryOf(release)}; shoal stack deploy`;
      const { output, failures } = await runUnderLoad(1, deploy);
      expect(output).toMatch(causes[kind]);
      const reasons = new Set(failures.map(({ reason }) => reason));
      expect([...reasons]).toEqual(kind === "status 500" ? ["Error: status 500"] : []);
      await shop.expectRelease("1");
      await shop.expectHealing("1");
      expect(shop.stepRuns).toEqual([...earlierRuns, release]);
    },
  );

  test("the scheduled job runs with the last good revision and the new password", async () => {
    const [count = ""] = await shop.query("SELECT count(*) FROM shop_order");
    await shop.services.update("shop_report", "--force");
    await shop.services.printed("shop_report", new RegExp(`last 24 hours: ${count}$`));
  });
});
