/** Generates a scenario that creates one swarm service, inspects its task, and updates it. */
import { serverCommand } from "./container-scenario.ts";
import type { Draw } from "./draw.ts";
import { serviceMounts } from "./mounts.ts";
import { serviceOptions, serviceUpdates } from "./options.ts";
import { containerSections } from "./probe.ts";
import { change, type Step, step, withFormat, withProbe } from "./scenario.ts";

function observe(task: string): Step[] {
  const fields = '{"Spec":{{json .Spec}},"Ports":{{json .Endpoint.Ports}}}';
  return [
    withFormat("json", step(`docker service inspect -f '${fields}' web`)),
    withFormat("json", step(`docker container inspect ${task}`)),
    withProbe(containerSections, step(`docker exec ${task}`)),
  ];
}

/** Returns the commands that create the objects that `options` refer to. */
function prerequisites(options: readonly string[]): Step[] {
  const uses = (flag: string): boolean => options.some((option) => option.startsWith(flag));
  return [
    ...(uses("--network")
      ? [change("docker network create -d overlay --subnet 10.30.1.0/24 mesh")]
      : []),
    ...(uses("--secret") ? [step("docker secret create token app.conf >/dev/null")] : []),
    ...(uses("--config") ? [step("docker config create settings app.conf >/dev/null")] : []),
  ];
}

export function serviceSteps(draw: Draw): Step[] {
  const global = draw.chance(24);
  const options = [
    ...serviceMounts(draw),
    ...draw.options(serviceOptions),
    ...draw.options([
      [50, "--network mesh", "--network name=mesh,alias=api"],
      [
        20,
        "--secret token",
        "--secret source=token,target=key,uid=33,gid=50,mode=0400",
        "--secret src=token,target=/etc/app/key",
      ],
      [
        20,
        "--config src=settings,target=/etc/app/conf",
        "--config source=settings,target=/app/a.txt,mode=0640",
      ],
    ]),
  ];
  const task = `$(docker ps -q -f name=${global ? "web" : "web.1"})`;
  const image = draw.one("localhost/app", "localhost/app", "localhost/server");
  const create = `docker service create -d --no-resolve-image --name web${global ? " --mode global" : ""}`;
  const steps = [
    ...prerequisites(options),
    change(create, options, `${image} ${serverCommand("echo started")}`),
    ...observe(task),
  ];
  // A second task could never get the same port of the node.
  const hasFixedPort = options.some((option) => option.includes("published=8081"));
  // With --force every update replaces the tasks, so the runner can tell when it has finished.
  const update = "docker service update -d --no-resolve-image --force";
  if (draw.chance(50))
    steps.push(change(update, draw.options(serviceUpdates), "web"), ...observe(task));
  else if (!global && draw.chance(30))
    steps.push(change(`docker service scale -d web=${draw.one(0, hasFixedPort ? 0 : 2)}`));
  else if (draw.chance(60)) steps.push(step("docker service logs --raw web"));
  const columns = "{{.Name}} {{.Mode}} {{.Replicas}} {{.Image}} {{.Ports}}";
  return [...steps, step(`docker service ls --format '${columns}'`)];
}
