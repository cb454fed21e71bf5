/**
 * Options of `docker run` and `docker service create`. The first number in a row is the
 * probability, in percent, that one of its alternatives is chosen. It reflects the share of public
 * Compose and stack files that use the option, with a minimum so that rare options still occur.
 * Every address is in the node's own network or is only written to a file.
 */
import type { OptionTable } from "./draw.ts";

/** Options that have the same syntax in both commands. */
const shared: OptionTable = [
  [50, "-e MODE=prod", "--env MODE=", "--env='GREETING=a b=c'", "-e UNSET_HERE", "-e MODE"],
  [15, "-e HOME=/opt", "-e PATH=/bin", "-e HOSTNAME=given", "-e TERM=vt100", "-e NAME=żółw"],
  [10, "--env-file vars.env", "--env-file=./vars.env"],
  [
    25,
    "-u 33",
    "--user 33:50",
    "-u www-data",
    "--user=www-data:staff",
    "-u nobody",
    "-u 4321:4321",
    "-u 0",
    "-u root:audio",
  ],
  [12, "-w /app", "--workdir /opt/new/dir", "-w /data/", "--workdir=/current"],
  [25, "-l tier=front", "--label empty", "--label 'traefik.rule=Host(`a.test`)'"],
  [
    8,
    "--cap-add NET_ADMIN",
    "--cap-add=sys_ptrace",
    "--cap-add CAP_SYS_NICE",
    "--cap-add IPC_LOCK",
  ],
  [
    7,
    "--cap-drop ALL",
    "--cap-drop net_raw",
    "--cap-drop=CAP_CHOWN",
    "--cap-drop all --cap-add CHOWN",
  ],
  [
    7,
    // The soft limit equals the hard one, because a race in runc sometimes raises it.
    "--ulimit nofile=2048:2048",
    "--ulimit nofile=512",
    "--ulimit core=0",

    "--ulimit stack=4194304:8388608",
  ],
  [5, "--dns 10.199.0.53", "--dns 10.199.0.54 --dns=10.199.0.53"],
  [4, "--dns-search corp.test", "--dns-search a.test --dns-search b.test", "--dns-search ."],
  [3, "--dns-option ndots:2", "--dns-option timeout:1 --dns-option rotate"],
  [
    6,
    "--sysctl net.core.somaxconn=777",
    "--sysctl net.ipv4.ip_unprivileged_port_start=500",
    "--sysctl kernel.msgmax=4096",
  ],
  [7, "--read-only"],
  [7, "--init", "--init=false"],
  [6, "-t", "--tty"],
  [5, "--stop-signal SIGINT", "--stop-signal HUP", "--stop-signal 10"],
  [4, "--entrypoint env", "--entrypoint /bin/env", "--entrypoint ''"],
  [
    10,
    "--log-opt max-size=1m --log-opt max-file=3",
    "--log-driver json-file --log-opt max-size=10m",
    "--log-driver local",
    "--log-driver none",
    "--log-driver json-file --log-opt labels=tier --log-opt env=MODE",
  ],
];

/** Health checks that either reach a final status immediately or never run during a scenario. */
const quickHealth = "--health-interval 400ms --health-retries 1";

export const containerOptions: OptionTable = [
  ...shared,
  [12, "-h box", "--hostname box.example.test", "--hostname=box --domainname example.test"],
  [4, "--label-file meta.labels"],
  [5, "--group-add audio", "--group-add 777", "--group-add staff --group-add 0"],
  [
    8,
    "--add-host db.test:10.199.0.7",
    "--add-host a.test=10.199.0.8 --add-host a.test:fd00::8",
    "--add-host gw.test:host-gateway",
  ],
  [
    15,
    "-m 64m",
    "--memory 128M --memory-swap 256m",
    "--memory=64m --memory-swap -1",
    "--memory-reservation 32m",
    "-m 96m --memory-swappiness 10",
    "-m 64m --oom-kill-disable",
  ],
  [
    10,
    "--cpus 1.5",
    "--cpus=1",
    "-c 512",
    "--cpu-period 50000 --cpu-quota 50000",
    "--cpuset-cpus 0",
  ],
  [5, "--pids-limit 200", "--pids-limit -1", "--pids-limit 0"],
  [5, "--shm-size 8m", "--shm-size=1g"],
  [3, "--oom-score-adj 500"],
  [
    5,
    "--security-opt no-new-privileges",
    "--security-opt no-new-privileges:true",
    "--security-opt seccomp=unconfined",
    "--security-opt label=disable",
    "--security-opt apparmor=unconfined",
  ],
  [
    5,
    "--device $PWD/null.dev:/dev/sink",
    "--device $PWD/null.dev:/dev/sink:r",
    "--device-cgroup-rule 'c 1:3 rw'",
  ],
  [4, "--ipc private", "--ipc shareable", "--ipc none"],
  [3, "--cgroupns private", "--cgroupns host"],
  [2, "--userns host", "--uts host"],
  [5, "-i", "--interactive"],
  [4, "--stop-timeout 20"],
  [6, "--expose 9000", "--expose 7000-7002/udp"],
  [4, "--no-healthcheck"],
];

/** Options for containers that keep running. */
export const detachedOptions: OptionTable = [
  [35, "--restart always", "--restart=unless-stopped", "--restart on-failure:3", "--restart no"],
  [
    8,
    `--health-cmd 'echo fine' ${quickHealth}`,
    `--health-cmd 'echo ill; exit 1' ${quickHealth}`,
    "--health-cmd false --health-interval 1h --health-start-period 1h --health-timeout 3s",
  ],
];

export const portOptions: OptionTable = [
  [
    30,
    "-p 8080:80",
    "--publish 127.0.0.1:8081:80",
    "-p 80",
    "-p 5353:53/udp",
    "-p 9000-9001:9000-9001",
    "--publish=127.0.0.1::443",
    "-P",
    "-p published=8082,target=80",
  ],
];

/** Values that are invalid, or that the machine may not allow. */
export const invalidOptions: OptionTable = [
  [
    7,
    "-u missing",
    "--group-add missing",
    "--cap-add NO_SUCH",
    "-m 1m",
    "--cpus 999",
    "-v db:relative",
    "-v db:/",
    "-v db:/twice -v cache:/twice",
    "-v 'bad name:/data'",
    "-v db:/data:bogus",
    "--tmpfs /tmp:bogus",
    "--log-opt bogus=1",
    "--log-driver bogus",
    "--stop-signal BOGUS",
    "-w relative",
    "-w /bin/busybox",
    "--ulimit nofile=9:8",
    "--ulimit memlock=-1:-1",
    "--security-opt bogus",
    "--device $PWD/absent.dev",
    "--memory-swap 64m",
    "--oom-score-adj 2000",
    "--ipc bogus",
    "--cpuset-cpus 999",
    "--entrypoint /missing",
    "--entrypoint /etc",
    "--volumes-from missing",
    "-v $PWD/app.conf:/bin",
    "-v $PWD/site:/etc/passwd",
  ],
];

export const serviceOptions: OptionTable = [
  ...shared,
  [
    30,
    "--constraint node.role==manager",
    "--constraint 'node.platform.os == linux'",
    "--constraint node.labels.zone!=far",
  ],
  [5, "--placement-pref spread=node.labels.zone"],
  [
    30,
    "--restart-condition on-failure",
    "--restart-condition any --restart-delay 1s",
    "--restart-max-attempts 3 --restart-window 1m",
    "--restart-condition none",
  ],
  [23, "--limit-memory 64M", "--limit-cpu 1.5", "--limit-memory 128m --limit-pids 200"],
  [19, "--reserve-memory 32M", "--reserve-cpu 0.1"],
  [
    18,
    "--update-parallelism 2",
    "--update-order start-first",
    "--update-failure-action rollback --update-max-failure-ratio 0.5",
    "--update-delay 10ms",
  ],
  [6, "--rollback-parallelism 0", "--rollback-order start-first --rollback-monitor 1s"],
  [15, "--hostname box", "--hostname '{{.Service.Name}}-{{.Node.Hostname}}'"],
  [7, "-e 'WHERE={{.Service.Name}}.{{.Task.Slot}}'", "-e 'TASK={{.Task.Name}}'"],
  [7, "--container-label role=worker"],
  [5, "--group audio", "--group 777"],
  [5, "--host db.test:10.199.0.7"],
  [6, "--stop-grace-period 20s"],
  [12, "--health-cmd 'echo fine' --health-interval 400ms", "--no-healthcheck"],
  [
    40,
    "-p 8080:80",
    "--publish 5353:53/udp",
    "--publish published=8081,target=80,mode=host --update-order stop-first",
    "--publish target=80,mode=host",
  ],
];

export const serviceUpdates: OptionTable = [
  [35, "--env-add MODE=next", "--env-rm MODE", "--env-add ADDED=1"],
  [20, "--image localhost/server", "--image localhost/app"],
  [15, "--label-add tier=back", "--container-label-add role=other", "--label-rm tier"],
  [15, "--limit-memory 96m", "--limit-cpu 0", "--limit-pids 300"],
  [15, "--mount-add type=volume,src=cache,dst=/mnt/added", "--mount-rm /data"],
  [10, "--user 33:50", "--workdir /data", "--hostname renamed", "--read-only"],
  [
    10,
    "--cap-add NET_ADMIN",
    "--cap-drop CHOWN",
    "--ulimit-add nofile=900",
    "--sysctl-add net.core.somaxconn=555",
  ],
  [10, "--host-add other.test:10.199.0.9", "--dns-add 10.199.0.55", "--group-add 888"],
  [10, "--publish-add 8090:90", "--publish-rm 80"],
];
