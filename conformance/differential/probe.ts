/** The shell script with which a container reports what it sees, and the parser for its output. */

type Entry = readonly [key: string, value: string];

interface Section {
  readonly script: string;
  /** Splits one line of output into entries. Values with the same key are sorted and joined. */
  readonly parse: (line: string) => readonly Entry[];
}

/** Returns a parser that takes the key from the first group of `pattern` and the value from the second. */
function splitBy(pattern: RegExp): Section["parse"] {
  return (line) => {
    const [, key, value = ""] = pattern.exec(line) ?? [];
    return [key === undefined ? ["other", line] : [key, value.trim().replace(/\s+/g, " ")]];
  };
}

/** Modification times before this one come from fixtures. Later ones are from the current run. */
const fixtureTimeMax = 1_600_000_000;

function listing(roots: string): string {
  const format = "%n|%F %a %u:%g %t,%T|%h|%Y|%N";
  return `find ${roots} -exec stat -c "${format}" {} + 2>/dev/null; find ${roots} -type f -exec md5sum {} + 2>/dev/null`;
}

function parseFile(line: string): readonly Entry[] {
  const [, sum, file] = /^([0-9a-f]{32}) {2}(.*)$/.exec(line) ?? [];
  if (sum !== undefined) return [[`${file} content`, sum]];
  const [path = "", attributes = "", links, time, name = ""] = line.split("|");
  const target = name.split(" -> ")[1];
  if (target !== undefined) return [[path, `${attributes} -> ${target}`]];
  if (!attributes.startsWith("regular")) return [[path, attributes]];
  const modified = Number(time) < fixtureTimeMax ? time : "now";
  return [[path, `${attributes} links=${links} modified=${modified}`]];
}

/** Parses a line of mountinfo. Sources and peer group numbers are specific to an engine. */
function parseMount(line: string): readonly Entry[] {
  const [left = "", right = ""] = line.split(" - ");
  const [, , , , point = "", flags, ...peers] = left.split(" ");
  const [type, , options = ""] = right.split(" ");
  const propagation = peers.map((peer) => peer.replace(/:\d+$/, ""));
  // The mode of a tmpfs can be set by an option or afterwards. The file listings show the result.
  const details =
    type === "tmpfs"
      ? options
          .split(",")
          .slice(1)
          .filter((option) => !option.startsWith("mode="))
      : [];
  return [[point, [type, flags, ...propagation, ...details].join(" ")]];
}

function parseHost(line: string): readonly Entry[] {
  const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
  return names.map((name) => [name, address]);
}

function parseResolver(line: string): readonly Entry[] {
  return line.startsWith("#") ? [] : splitBy(/^(\S+)(.*)$/)(line);
}

/** Addresses are keyed by their value, so that an interface with another name is one difference. */
function parseNetwork(line: string): readonly Entry[] {
  const [, name, address, rest] = /^(\S+) +inet (\S+)(.*)$/.exec(line) ?? [];
  return name === undefined
    ? splitBy(/^(route \S+)(.*)$/)(line)
    : [[`address ${address}`, `${name}${rest}`]];
}

const cgroupFiles = [
  "memory/memory.limit_in_bytes memory/memory.soft_limit_in_bytes memory/memory.memsw.limit_in_bytes",
  "memory/memory.swappiness cpu/cpu.shares cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us",
  "cpuset/cpuset.cpus pids/pids.max memory.max memory.low memory.swap.max cpu.max cpuset.cpus pids.max",
].join(" ");

const sysctlFiles = [
  "kernel/hostname kernel/domainname kernel/shmmax kernel/msgmax net/core/somaxconn",
  "net/ipv4/ip_unprivileged_port_start net/ipv4/ping_group_range net/ipv4/tcp_keepalive_time",
].join(" ");

const statusFields = "Umask|Uid|Gid|Groups|Cap...|NoNewPrivs|Seccomp|Cpus_allowed_list";
const byColon = splitBy(/^([^:]+):(.*)$/);

const sections = {
  process: {
    script: `grep -E "^(${statusFields}|SigIgn|SigBlk):" /proc/self/status; echo cwd:$(pwd); echo tty:$(tty); echo oom:$(cat /proc/self/oom_score_adj); echo fds:$(ls /proc/self/fd)`,
    parse: byColon,
  },
  init: {
    script: `grep -E "^(Name|${statusFields}):" /proc/1/status; grep "open files" /proc/1/limits`,
    parse: splitBy(/^([^:]+(?=:)|Max open files):?(.*)$/),
  },
  env: { script: "env", parse: splitBy(/^([^=]+)=(.*)$/) },
  limits: { script: "cat /proc/self/limits", parse: splitBy(/^(.{25})(.*)$/) },
  cgroup: {
    script: `(cd /sys/fs/cgroup; grep -s . ${cgroupFiles}; grep -s oom_kill_disable memory/memory.oom_control /dev/null)`,
    parse: byColon,
  },
  sysctl: { script: `(cd /proc/sys; grep -s . ${sysctlFiles})`, parse: byColon },
  mounts: { script: "cat /proc/self/mountinfo", parse: parseMount },
  devices: { script: 'stat -c "%n:%F %a %u:%g %t,%T" /dev /dev/*', parse: byColon },
  hosts: { script: "cat /etc/hosts", parse: parseHost },
  resolver: {
    script: "cat /etc/resolv.conf; echo hostname $(cat /etc/hostname)",
    parse: parseResolver,
  },
  network: {
    script: 'ip -o -4 addr | sed "s/^[0-9]*: //; s/ *scope.*//"; ip route | sed "s/^/route /"',
    parse: parseNetwork,
  },
  files: {
    script: listing("/app /data /srv /mnt /home /tmp /opt /run /var /etc/app"),
    parse: parseFile,
  },
  scratch: { script: listing(". -mindepth 1"), parse: parseFile },
} satisfies Record<string, Section>;

export type SectionName =
  | "process"
  | "init"
  | "env"
  | "limits"
  | "cgroup"
  | "sysctl"
  | "mounts"
  | "devices"
  | "hosts"
  | "resolver"
  | "network"
  | "files"
  | "scratch";

/** The sections that run in a container. `scratch` lists the working directory on the host. */
export const containerSections: readonly SectionName[] = (
  Object.keys(sections) as SectionName[]
).filter((name) => name !== "scratch");

export function probeScript(names: readonly SectionName[]): string {
  return `${names.map((name) => `echo @${name}; ${sections[name].script}`).join("; ")}; true`;
}

/** Returns the output of the probe script as values by `SECTION KEY`. */
export function parseProbe(output: string): Map<string, string> {
  const values = new Map<string, string[]>();
  let name: SectionName | null = null;
  for (const line of output.split(/\r?\n/)) {
    if (line.startsWith("@") && line.slice(1) in sections) name = line.slice(1) as SectionName;
    else if (line !== "") {
      const entries = name === null ? [["output", line] as const] : sections[name].parse(line);
      for (const [key, value] of entries) {
        const full = `${name ?? "probe"} ${key.trim()}`;
        values.set(full, [...(values.get(full) ?? []), value]);
      }
    }
  }
  // The order of name servers matters. The order of other repeated lines does not.
  const joined = (key: string, all: string[]): string =>
    (key.startsWith("resolver") ? all : all.toSorted()).join(" | ");
  return new Map([...values].map(([key, all]) => [key, joined(key, all)]));
}
