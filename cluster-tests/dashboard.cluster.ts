/**
 * Verifies that the dashboard displays and changes a real swarm, using headless Chromium and three
 * managers. Set SHOAL_PICTURES to a directory to save screenshots.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Browser } from "./lib/browser.ts";
import { must, programs } from "./lib/command.ts";
import { Swarm } from "./lib/swarm.ts";

const hasBrowser = spawnSync("chromium", ["--version"]).status === 0;
const pictures = process.env["SHOAL_PICTURES"];
const stackFile = `
services:
  app:
    image: busybox
    command: sleep 1d
    stop_grace_period: 0s
    ports: ["8090:80"]
    secrets: [password]
    configs: [page]
    deploy: { update_config: { order: start-first }, restart_policy: { condition: any } }
secrets:
  password: { file: ./password }
configs:
  page: { file: ./page.yml, labels: { shoal.renew: auto } }
`;

test.skipIf(!hasBrowser)(
  `sign in, watch a deployment, scale, see why a task waits, roll back, deploy a stack, lose the manager${hasBrowser ? "" : " (SKIPPED: there is no chromium)"}`,
  async () => {
    const browser = await Browser.open();
    onTestFinished(() => browser.close());
    const swarm = new Swarm("page", 3, 0);
    await swarm.make("--engine-opt", "dashboard=0.0.0.0:8080");
    onTestFinished(() => swarm.destroy());
    const [first = ""] = swarm.managers;
    const [address, ...others] = (await swarm.addresses()).values();
    // Use a long heartbeat, because the browser may starve the daemons of CPU.
    await swarm.docker(first, "swarm", "update", "--dispatcher-heartbeat", "20s");
    await swarm.loadBusybox();
    const look = async (name: string) => {
      if (pictures === undefined) return;
      for (const width of [390, 1280]) {
        await browser.resize(width, 800);
        await browser.screenshot(join(pictures, `${name}-${width}.png`));
      }
    };
    const confirm = async (button: string, preview: string) => {
      await browser.click(button);
      await browser.untilShown(preview);
      await browser.evaluate(`document.querySelector("dialog .main").click()`);
      await browser.until(`document.querySelector("dialog") === null`);
    };

    const said = await must(join(programs, "shoal"), ["dashboard"], {
      env: swarm.dockerEnvironment(first),
    });
    const link = /http:\S+/.exec(said)?.[0] ?? "";
    expect(new URL(link).hostname).toBe(address);
    await browser.resize(1280, 800);
    await browser.goto(link);
    await browser.untilShown("3/3 nodes");
    const id = await swarm.docker(
      first,
      ...[
        "service",
        "create",
        "-d",
        "--name",
        "web",
        "--replicas",
        "2",
        "--stop-grace-period",
        "0s",
      ],
      ...["--replicas-max-per-node", "1", "--no-resolve-image", "busybox", "sleep", "1d"],
    );
    await browser.untilShown("2/2 tasks");
    await look("deployed");

    await browser.evaluate(`location.hash = "#/services/${id}"`);
    await browser.untilShown("Task placement");
    await browser.evaluate(`document.querySelector("[name=replicas]").value = "4"`);
    await confirm("Scale", "Adds 2 tasks to web");
    await browser.untilShown("3/4 tasks");
    await browser.untilShown("max replicas per node");
    await look("waiting");
    await confirm("Roll back", "Roll back web");
    await browser.untilShown("2/2 tasks");

    const previewStack = async (page: string, password: string) => {
      const files = { "page.yml": page, password, "stack.yml": stackFile };
      await browser.evaluate(`location.hash = "#/services/stack"`);
      await browser.untilShown("Deploy a stack");
      await browser.evaluate(`{
        const chosen = new DataTransfer();
        for (const [name, text] of Object.entries(${JSON.stringify(files)})) chosen.items.add(new File([text], name));
        document.querySelector("[name=files]").files = chosen.files;
        document.querySelector("[name=name]").value = "site";
        document.querySelector("form.new").requestSubmit();
      }`);
    };
    const deployStack = async (preview: string, result: string) => {
      await browser.untilShown(preview);
      await browser.evaluate(`document.querySelector("dialog .main").click()`);
      await browser.until(result);
    };
    const isDeployed = `location.hash === "#/services" && !document.querySelector("dialog")`;
    await previewStack("edition: 1", "first");
    await deployStack("create service site_app: 1 task of busybox:latest", isDeployed);
    await previewStack("edition: 2", "first");
    await deployStack("service site_app is unchanged", isDeployed);
    const format = "{{(index .Spec.TaskTemplate.ContainerSpec.Configs 0).ConfigID}}";
    const config = await swarm.docker(first, "service", "inspect", "-f", format, "site_app");
    expect(await swarm.docker(first, "config", "inspect", "--pretty", config)).toContain(
      "edition: 2",
    );
    await previewStack("edition: 2", "second");
    const isRefused = `document.body.innerText.includes("failed to update secret site_password")`;
    await deployStack("check secret site_password", isRefused);
    await browser.click("Cancel");
    await browser.evaluate(`location.hash = "#/services/${id}"`);

    await swarm.machine("kill", first);
    await browser.until(`${JSON.stringify(others)}.includes(location.hostname)`);
    await browser.untilShown("Task placement");
  },
);
