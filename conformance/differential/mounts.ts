/**
 * Generates mounts in every supported syntax. Bind sources are scratch files and the node's own
 * socket.
 */
import type { Draw } from "./draw.ts";

const directoryTargets = [
  "/data",
  "/app",
  "/app/sub",
  "/mnt/a",
  "/mnt/a/b",
  "/srv/store",
  "/opt/x/",
];
const fileTargets = ["/etc/app/settings", "/app/config", "/mnt/file"];
/** Scenarios copy no files at these paths. On dockerd, `docker cp` does not see a tmpfs mount. */
const tmpfsTargets = ["/run", "/mnt/a", "/mnt/a/b", "/opt/x/", "/var/cache"];
const socket = "/var/run/docker.sock";

interface Bind {
  readonly source: string;
  readonly target: string;
}

function drawBind(draw: Draw): Bind {
  const file = (name: string): Bind => ({ source: name, target: draw.one(...fileTargets) });
  const directory = (name: string): Bind => ({
    source: name,
    target: draw.one(...directoryTargets),
  });
  return draw.weighted<() => Bind>([
    [30, () => directory(draw.one("site", "site/", "site/css", "inbox"))],
    [25, () => file("app.conf")],
    [18, () => ({ source: socket, target: socket })],
    [8, () => file(draw.one("file.link", "null.dev", "queue.fifo"))],
    [5, () => directory("dir.link")],
    [6, () => directory(draw.one("absent", "absent/deep"))],
  ])();
}

function sourcePath(draw: Draw, source: string, allowRelative: boolean): string {
  if (source === socket) return source;
  return `${allowRelative && draw.chance(40) ? "." : "$PWD"}/${source}`;
}

function mountFlag(draw: Draw, type: string, source: string | null, target: string): string {
  return [
    `--mount type=${type}`,
    ...(source === null ? [] : [`${draw.one("src", "source")}=${source}`]),
    `${draw.one("dst", "target", "destination")}=${target}`,
    ...draw.options([[28, "readonly", "ro", "readonly=true", "ro=false"]]),
  ].join(",");
}

function longBind(draw: Draw, allowRelative: boolean, allowAbsent: boolean): string {
  const { source, target } = drawBind(draw);
  const present = !allowAbsent && source.startsWith("absent") ? "site" : source;
  const more = draw.options([
    [10, "bind-propagation=rslave", "bind-propagation=private", "consistency=cached"],
  ]);
  return [
    mountFlag(draw, "bind", sourcePath(draw, present, allowRelative), target),
    ...more,
  ].join();
}

function longVolume(draw: Draw): string {
  const source = draw.one("db", "db", "cache", null);
  const more = draw.options([
    [15, "volume-nocopy", "volume-nocopy=false"],
    [12, "volume-label=owner=ops", "volume-driver=local"],
  ]);
  return [mountFlag(draw, "volume", source, draw.one(...directoryTargets)), ...more].join();
}

function longTmpfs(draw: Draw): string {
  const more = draw.options([
    [50, "tmpfs-size=4m", "tmpfs-size=1048576"],
    [30, "tmpfs-mode=1770", "tmpfs-mode=0755"],
  ]);
  return [mountFlag(draw, "tmpfs", null, draw.one(...tmpfsTargets)), ...more].join();
}

function volumeFlag(draw: Draw): string {
  return draw.one("-v ", "-v ", "--volume ", "--volume=");
}

function shortBind(draw: Draw): string {
  const { source, target } = drawBind(draw);
  const mode = draw.options([
    [45, ":ro", ":ro", ":ro", ":rw", ":z", ":ro,Z", ":cached", ":ro,rslave"],
  ]);
  return `${volumeFlag(draw)}${sourcePath(draw, source, true)}:${target}${mode.join("")}`;
}

function shortVolume(draw: Draw): string {
  const target = draw.one(...directoryTargets);
  if (draw.chance(25)) return `${volumeFlag(draw)}${target}`;
  const mode = draw.options([[35, ":ro", ":rw", ":nocopy", ":z"]]);
  return `${volumeFlag(draw)}${draw.one("db", "db", "cache")}:${target}${mode.join("")}`;
}

function shortTmpfs(draw: Draw): string {
  const options = draw.one(
    "",
    "",
    ":size=2m",
    ":rw,exec,mode=1777",
    ":ro",
    ":uid=33,gid=50,noatime",
  );
  return `--tmpfs ${draw.one(...tmpfsTargets)}${options}`;
}

function targetOf(mount: string): string | undefined {
  return [...mount.matchAll(/[ =:](\/[^:,]+)/g)].at(-1)?.[1];
}

function several(draw: Draw, one: () => string): string[] {
  const count = draw.weighted([
    [20, 0],
    [40, 1],
    [28, 2],
    [12, 3],
  ]);
  const mounts = Array.from({ length: count }, one);
  // Drop mounts with duplicate targets. That error is generated with the other invalid options.
  return [...new Map(mounts.map((mount) => [targetOf(mount), mount])).values()];
}

export function containerMounts(draw: Draw): string[] {
  return several(draw, () =>
    draw.weighted<() => string>([
      [38, () => shortBind(draw)],
      [25, () => shortVolume(draw)],
      [13, () => longBind(draw, true, true)],
      [11, () => longVolume(draw)],
      [8, () => shortTmpfs(draw)],
      [5, () => longTmpfs(draw)],
    ])(),
  );
}

export function serviceMounts(draw: Draw): string[] {
  return several(draw, () =>
    draw.weighted<() => string>([
      [50, () => longBind(draw, false, false)],
      [40, () => longVolume(draw)],
      [10, () => longTmpfs(draw)],
    ])(),
  );
}
