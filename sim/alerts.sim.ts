// Causes trouble on a simulated swarm with the default times, and counts the messages.
import { expect, test } from "vitest";
import { Operator } from "../soak/operator.ts";
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Site } from "../soak/site.ts";
import { images } from "../soak/stack-file.ts";
import type { AlertList } from "../src/features/alerts/model/status.ts";

const minuteMs = 60_000;

class Scene {
  readonly site: Site;
  readonly operator: Operator;

  constructor(site: Site) {
    this.site = site;
    this.operator = new Operator(site, new Set());
  }

  async run(line: string, user = "root"): Promise<string> {
    const { code, out, err } = await this.operator.run(user, line);
    expect(code, `${line}: ${err}`).toBe(0);
    return out + err;
  }
  create(name: string, flags = ""): Promise<string> {
    return this.run(
      `shoal service create -d --no-resolve-image --name ${name} ${flags} ${images.server}`,
    );
  }
  async addReceiver(name: string, flags = ""): Promise<void> {
    await this.run(
      `shoal alert receiver create ${name} --url ${this.site.receiverUrl}/${name} ${flags}`,
    );
  }
  async kill(node: string, fault = "kill"): Promise<void> {
    this.operator.faults.set(node, fault);
    await this.site.inject(node, fault);
  }
  async start(node: string): Promise<void> {
    await this.site.heal(node, "kill");
    this.operator.faults.delete(node);
  }
  wait(minutes: number): Promise<void> {
    return this.site.sleep(minutes * minuteMs);
  }
  entries(receiver = "ops") {
    return this.site.inbox.entries.filter((entry) => entry.receiver === receiver);
  }
  /** Returns the headlines of each message. */
  messages(receiver = "ops"): readonly string[] {
    const lines = new Map<string, string[]>();
    for (const { messageId, State, Summary } of this.entries(receiver)) {
      lines.set(messageId, [...(lines.get(messageId) ?? []), `${State}: ${Summary}`]);
    }
    return [...lines.values()].map((message) => message.join("; "));
  }
  /** Runs the first command that the latest alert advises. */
  async followAdvice(pattern: RegExp): Promise<void> {
    const command = pattern.exec(this.entries().at(-1)?.Advice ?? "")?.[0];
    await this.run(command ?? "a command that the advice lacks");
  }
}

function scenario(name: string, play: (scene: Scene) => Promise<void>, seed = 1): void {
  test(name, () =>
    runOnSimulatedSite(seed, async (site) => {
      const scene = new Scene(site);
      await scene.addReceiver("ops");
      await play(scene);
    }),
  );
}

scenario(
  "a crash loop gives one message and one recovery, through three elections",
  async (scene) => {
    await scene.create("web", "--env FLAW=crash");
    for (const minutes of [0.4, 0.3, 3]) {
      await scene.wait(minutes);
      const leader = (await scene.operator.look()).leader() ?? "";
      await scene.kill(leader);
      await scene.wait(0.25);
      expect((await scene.operator.look()).leader()).not.toBe(leader);
      await scene.start(leader);
    }
    await scene.wait(10);
    expect(scene.entries()).toMatchObject([
      {
        Cause: expect.stringMatching(/exit \(1\)/),
        Advice: expect.stringContaining("shoal service logs web"),
      },
    ]);
    await scene.run("shoal service update -d --no-resolve-image --env-rm FLAW web");
    await scene.wait(3);
    expect(scene.messages()).toEqual([
      "firing: Service web is in a crash loop",
      "resolved: Service web has recovered",
    ]);
    expect(scene.site.inbox.requests).toHaveLength(2);
  },
);

scenario("a dead node with 50 services gives one message, and one to each stack", async (scene) => {
  const [node = ""] = scene.site.workers;
  await scene.addReceiver("shop", "--stack shop");
  await scene.addReceiver("pager", "--min critical");
  const kinds = ["", "--restart-condition none", "--label com.docker.stack.namespace=shop"];
  for (let index = 0; index < 50; index++) {
    await scene.create(`s${index}`, `--constraint node.hostname==${node} ${kinds[index % 3]}`);
  }
  await scene.wait(0.2);
  await scene.kill(node);
  await scene.wait(8);
  expect(scene.messages()).toEqual([`firing: Node ${node} is down`]);
  expect(scene.entries()[0]?.Services).toHaveLength(50);
  expect(await scene.run("shoal alert ls -q")).toMatch(/^\w+\n$/);
  expect([scene.messages("shop").length, scene.entries("shop").length]).toEqual([1, 16]);
  // The node's alert is critical, because services are down with it.
  expect(scene.messages("pager")).toEqual(scene.messages());
  expect(scene.entries()[0]?.Cause).toMatch(/this interrupts service s\d+, .* and 45 more$/);
  expect(await scene.run("shoal alert explain s0")).toContain(`Node ${node} is down`);
  await scene.followAdvice(/shoal service explain \S+(?=")/);
  // Without the node's alert, each service is reported for itself.
  await scene.followAdvice(/shoal node rm \S+(?=")/);
  await scene.wait(6);
  expect(scene.messages()[1]).toContain(`resolved: Node ${node} was removed`);
  const down = scene
    .entries()
    .filter(({ Subject, State }) => Subject.Kind === "service" && State === "firing");
  expect(new Set(down.map(({ Subject }) => Subject.Name)).size).toBe(50);
});

const managedVolume = (name: string) =>
  `--mount source=${name},target=/data,volume-label=shoal.volume=pinned`;

scenario("a blocked node names the services that are down, and each new one", async (scene) => {
  const [node = ""] = scene.site.workers;
  const pin = `--constraint node.hostname==${node}`;
  await scene.create("db", `${pin} ${managedVolume("rows")} --label shoal.http=db.test/admin:80`);
  await scene.create("plain", `${pin} --mount source=files,target=/data`);
  await scene.create("bound", pin);
  await scene.create("free");
  await scene.wait(1);
  await scene.kill(node, "no-pids");
  await scene.wait(2);
  expect(scene.entries()).toMatchObject([{ Rule: "SwarmNodeBlocked", Down: [] }]);
  const restart = async (name: string) => {
    for (const count of [0, 1]) {
      await scene.run(`shoal service scale -d ${name}=${count}`);
      await scene.wait(0.5);
    }
  };
  await restart("db");
  await scene.wait(0.5);
  const db = { Service: "db", Volumes: ["rows"], Sites: ["db.test/admin"], IsAsleep: false };
  expect(scene.entries().slice(1)).toMatchObject([{ Down: [db], Services: ["db"] }]);
  expect(JSON.stringify(scene.entries())).not.toContain("running tasks stay");
  for (const name of ["db", "rows", "db.test"]) {
    expect(await scene.run(`shoal alert explain ${name}`)).toContain(
      "db (volume rows, site db.test/admin)",
    );
  }
  expect(await scene.run("shoal alert ls")).toMatch(/cannot start tasks +db\n/);
  await scene.followAdvice(/shoal service explain \S+(?=")/);
  for (const name of ["plain", "bound"]) await restart(name);
  await scene.wait(1);
  expect(scene.entries().at(-1)?.Services).toEqual(["bound", "db", "plain"]);
  const count = scene.entries().length;
  await scene.start(node);
  await scene.wait(6);
  expect(scene.entries().slice(count)).toMatchObject([{ State: "resolved", Down: [] }]);
});

scenario("a node that comes and goes is one alert, and a short absence is none", async (scene) => {
  const [node = "", other = ""] = scene.site.workers;
  await scene.kill(other);
  await scene.wait(0.7);
  await scene.start(other);
  for (let round = 0; round < 3; round++) {
    await scene.kill(node);
    await scene.wait(1.5);
    await scene.start(node);
    await scene.wait(2);
  }
  await scene.wait(4.5);
  expect(scene.messages()).toEqual([
    `firing: Node ${node} is down`,
    `resolved: Node ${node} is ready again`,
  ]);
  expect(scene.entries()[0]?.Severity).toBe("warning");
});

scenario("a lost manager is critical, and its advice works", async (scene) => {
  const node = (await scene.operator.look()).leader() ?? "";
  await scene.kill(node);
  await scene.wait(2);
  const Cause = expect.stringContaining(
    "2 of 3 managers work, and the next failure ends the quorum",
  );
  expect(scene.entries()).toMatchObject([
    { Rule: "SwarmManagerLost", Severity: "critical", Cause },
  ]);
  await scene.followAdvice(/shoal node demote \S+(?=")/);
});

for (const survivor of [0, 2]) {
  scenario(
    `manager ${survivor + 1} reports a lost quorum once within two minutes, also if it restarts`,
    async (scene) => {
      const { managers } = scene.site;
      await scene.run(
        `shoal alert receiver create monitor --heartbeat ${scene.site.receiverUrl}/monitor`,
      );
      const countHeartbeats = () =>
        scene.site.inbox.requests.filter(({ receiver }) => receiver === "monitor").length;
      await scene.wait(2.5);
      expect(countHeartbeats()).toBe(3);
      const dead = managers.filter((_, index) => index !== survivor);
      await scene.create("lost", `--constraint node.hostname==${dead[0]}`);
      await scene.create("kept", `--constraint node.hostname==${scene.site.workers[0]}`);
      await scene.wait(0.1);
      for (const node of dead) await scene.kill(node);
      await scene.wait(1.5);
      expect(scene.messages()).toEqual(["firing: The swarm has no leader"]);
      expect(scene.entries()[0]?.Cause).toContain("reaches 1 of 3 managers");
      expect(scene.entries()[0]?.Down).toMatchObject([{ Service: "lost" }]);
      const { Alerts } = await scene.site.get<AlertList>(
        managers[survivor] ?? "",
        "/shoal/v1/alerts",
      );
      expect(Alerts).toMatchObject([{ Rule: "SwarmWithoutLeader" }]);
      await scene.site.restartDaemon(managers[survivor] ?? "");
      await scene.wait(3);
      expect(countHeartbeats()).toBe(3);
      for (const node of dead) await scene.start(node);
      await scene.wait(6.5);
      expect(scene.messages()).toEqual([
        "firing: The swarm has no leader",
        "resolved: The swarm has a leader again",
      ]);
      expect(countHeartbeats()).toBeGreaterThan(8);
    },
  );
}

scenario("Alertmanager is reminded of the open alerts while the quorum is lost", async (scene) => {
  await scene.addReceiver("am", "--format alertmanager");
  await scene.create("web", "--env FLAW=crash");
  await scene.wait(1.5);
  for (const node of scene.site.managers.slice(1)) await scene.kill(node);
  await scene.wait(2);
  const start = scene.entries("am").length;
  await scene.wait(1.1);
  const rules = scene
    .entries("am")
    .slice(start)
    .map(({ Rule }) => Rule);
  expect(rules.slice(0, 4)).toEqual(
    Array(2).fill(["SwarmServiceCrashLoop", "SwarmWithoutLeader"]).flat(),
  );
});

scenario("planned work raises nothing", async (scene) => {
  const [worker = ""] = scene.site.workers;
  await scene.create("web", "--replicas 4 --update-delay 2m");
  await scene.create(
    "timed",
    "--replicas 2 --label shoal.canary=1 --label shoal.canary.promote=7m",
  );
  await scene.wait(0.2);
  for (const name of ["web", "timed"])
    await scene.run(`shoal service update -d --no-resolve-image --env-add A=1 ${name}`);
  await scene.run(`shoal node update --availability drain ${worker}`);
  await scene.wait(1);
  await scene.kill(worker);
  await scene.site.restartDaemon((await scene.operator.look()).leader() ?? "");
  await scene.wait(8);
  await scene.run("shoal service rollback -d web");
  await scene.run("shoal service scale -d timed=0");
  await scene.wait(2);
  expect(scene.messages()).toEqual([]);
});

for (const verb of ["rollback -d", "abort"]) {
  scenario(
    `"service ${verb}" during release steps raises no alert for what waits`,
    async (scene) => {
      await scene.create("web");
      await scene.create("api", "--label shoal.depends_on=web");
      await scene.wait(0.3);
      const update = "shoal service update -d --no-resolve-image --env-add A=1";
      const steps = JSON.stringify(Array(5).fill({ command: ["/server", "once"] }));
      await scene.run(`${update} --label-add 'shoal.pre_start=${steps}' web`);
      await scene.run(`${update} api`);
      await scene.wait(0.01);
      await scene.run(`shoal service ${verb} web`);
      await scene.wait(3);
      const { services } = await scene.operator.look();
      expect(services.map(({ UpdateStatus }) => UpdateStatus?.State)).toEqual([
        "rollback_completed",
        "rollback_completed",
      ]);
      expect(scene.messages()).toEqual([]);
    },
  );
}

scenario(
  "failed updates, forgotten canaries and failed jobs are reported with a next step",
  async (scene) => {
    await scene.create("back", "--update-failure-action rollback");
    await scene.create("canary", "--replicas 2 --label shoal.canary=1");
    await scene.create("held", "--replicas 2 --label shoal.canary=1");
    await scene.create("paused", "--replicas 2 --update-delay 20s");
    await scene.create("single");
    await scene.wait(0.2);
    const update = "shoal service update -d --no-resolve-image --env-add";
    for (const name of ["back", "canary", "paused", "single"])
      await scene.run(`${update} FLAW=crash ${name}`);
    await scene.run(`${update} A=1 held`);
    await scene.create("job", "--mode replicated-job --restart-condition none --env FLAW=crash");
    await scene.wait(6);
    const firing = scene.entries().filter(({ State }) => State === "firing");
    expect(Object.fromEntries(firing.map(({ Subject, Rule }) => [Subject.Name, Rule]))).toEqual({
      back: "SwarmUpdateRolledBack",
      canary: "SwarmUpdateRolledBack",
      held: "SwarmUpdateHeld",
      paused: "SwarmUpdatePaused",
      single: "SwarmServiceCrashLoop",
      job: "SwarmServiceGivenUp",
    });
    expect(firing).toHaveLength(6);
    for (const { Advice } of firing)
      await scene.run(/"(.*?)"/.exec(Advice)?.[1]?.replace(/(rollback|promote) /, "$1 -d ") ?? "");
    await scene.run("docker service rm job");
    await scene.wait(7);
    expect(scene.entries().filter(({ State }) => State === "resolved")).toHaveLength(6);
  },
);

scenario(
  "a silence withholds a message until it ends, and a failing receiver delays no other",
  async (scene) => {
    await scene.run("shoal alert receiver create broken --url http://typo.test/hook-token");
    await scene.create("web", "--env FLAW=crash --label com.docker.stack.namespace=shop");
    await scene.create("db", "--env FLAW=crash --label shoal.alert=off");
    await scene.run("shoal alert silence shop 3m");
    await scene.wait(2.5);
    expect(scene.messages()).toEqual([]);
    expect(await scene.run("shoal alert ls")).toMatch(
      /firing \(silenced\).*web is in a crash loop/,
    );
    await scene.wait(1.5);
    expect(scene.messages()).toEqual(["firing: Service web is in a crash loop"]);
    expect(await scene.run("shoal alert silences -q")).toBe("");
    const listing =
      (await scene.run("shoal alert ls")) + (await scene.run("shoal alert receiver ls"));
    expect(listing).toContain("The receiver broken has been failing since");
    expect(listing).not.toContain("hook-token");
    await scene.wait(11);
    expect(scene.messages().at(-1)).toBe("firing: Alerts do not reach the receiver broken");
  },
);
