/** The Compose projects of the soak: their files, and what the operator remembers of each. */
import { stringify } from "yaml";
import { RowLedger } from "./judges/rows.ts";
import { images, memoryLimitBytes } from "./stack-file.ts";

export interface ProjectTeam {
  /** The name of the project's folder, and therefore of its stack. */
  readonly stack: string;
  readonly user: string;
  /** The database has this port, `web` the next one, and the third is on the loopback address. */
  readonly basePort: number;
}

export const projectDeployer: ProjectTeam = { stack: "wiki", user: "dana", basePort: 8060 };
export const projectAdmin: ProjectTeam = { stack: "desk", user: "root", basePort: 8070 };
export const projectServices = ["init", "db", "web"] as const;
export const projectToken = "open-sesame";
export const projectShmKilobytes = 8192;
export const loopbackPortOf = ({ basePort }: ProjectTeam): number => basePort + 2;

/** One state of a project's folder. */
export interface Version {
  /** Identifies what the Dockerfile copies. */
  readonly source: string;
  /** Identifies the content of the mounted files. */
  readonly files: string;
  /** The build fails, or that service crashes. */
  readonly flaw?: "build" | (typeof projectServices)[number];
}

export class ProjectBook {
  readonly team: ProjectTeam;
  /** The rows that the database has written to `./data`. */
  readonly ledger: RowLedger;
  /** True from the first deployment until the project is removed. */
  isStarted = false;
  /** The version that the last command reported as running, or null if the operator cannot know it. */
  live: Version | null = null;
  /** True if a command that seemed to fail may still take effect, until the swarm has settled. */
  hasOpenCommand = false;
  /** The version of each revision that has succeeded. */
  readonly revisions: Map<number, Version> = new Map();

  constructor(team: ProjectTeam) {
    this.team = team;
    this.ledger = new RowLedger(team.stack);
  }
}

/** Returns the content of each file of the project by its path. */
export function renderProject(
  team: ProjectTeam,
  { source, files, flaw }: Version,
  replicas: number,
): Readonly<Record<string, string>> {
  return {
    "compose.yaml": stringify(describeProject(team, replicas), { aliasDuplicateObjects: false }),
    ".env": `TOKEN=${projectToken}\n`,
    Dockerfile: `FROM ${images.server}\nCOPY app /app\nRUN sh /app/build\nENTRYPOINT ["sh", "/app/start"]\n`,
    // A second build of the same source gives another image, and so replaces the tasks.
    "app/build": `echo ${source} >/source\ncat /proc/sys/kernel/random/uuid >/build\nexit ${flaw === "build" ? 1 : 0}\n`,
    "app/start": `case $1 in
${flaw ?? "none"}) exit 1 ;;
init) cat /source >>/shared/sources && sync /shared/sources ;;
db) exec /server database ;;
web) exec /server web ;;
esac\n`,
    page: `${files}\n`,
    "data/notes": `${files}\n`,
    // The database appends its rows to this file, so no later version of it may be placed.
    "data/rows": `${files}\n`,
  };
}

function describeProject(team: ProjectTeam, replicas: number): object {
  const { stack, basePort } = team;
  const common = { image: `localhost:9/${stack}:dev`, mem_limit: memoryLimitBytes };
  const labels = { "shoal.ready": "http://:80/", "shoal.ready.interval": "300ms" };
  const server = { ...common, restart: "always" };
  return {
    services: {
      init: { ...common, command: ["init"], volumes: ["shared:/shared"] },
      db: {
        ...server,
        command: ["db"],
        depends_on: { init: { condition: "service_completed_successfully" } },
        volumes: ["./data:/data", "shared:/shared"],
        ports: [`${basePort}:80`, `127.0.0.1:${loopbackPortOf(team)}:80`],
        deploy: { labels },
      },
      web: {
        ...server,
        build: ".",
        command: ["web"],
        scale: replicas,
        shm_size: `${projectShmKilobytes}k`,
        secrets: ["token"],
        volumes: ["./page:/page:ro"],
        ports: [`${basePort + 1}:80`],
        deploy: { labels, update_config: { order: "start-first" } },
      },
    },
    volumes: { shared: {} },
    secrets: { token: { environment: "TOKEN" } },
  };
}
