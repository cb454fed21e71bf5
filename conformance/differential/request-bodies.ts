/**
 * Members of JSON bodies in the forms that client libraries send and the Docker CLI does not: null,
 * empty and explicit default values. The rows have the same format as those of the CLI's options.
 */
import type { OptionTable } from "./draw.ts";

/** Returns a row in which the member has one of these JSON values. */
function member(percent: number, name: string, ...values: string[]): OptionTable[number] {
  return [percent, ...values.map((value) => `,"${name}":${value}`)];
}

/** Returns rows for members that a client sends without a value, as null or as `empty`. */
function unset(empty: string, names: string): OptionTable {
  return names.split(" ").map((name) => member(20, name, "null", empty));
}

const labels = member(50, "Labels", "null", "{}", '{"tier":""}', '{"tier":null,"a":"b"}');

export const configMembers: OptionTable = [
  labels,
  ...unset('""', "Domainname StopSignal MacAddress"),
  ...unset("false", "Tty OpenStdin StdinOnce AttachStdin NetworkDisabled"),
  member(30, "Hostname", "null", '""', '"box"'),
  member(30, "User", "null", '""', '"33"', '"0:0"'),
  member(30, "WorkingDir", "null", '""', '"/app/"'),
  member(30, "AttachStdout", "true", "false"),
  member(50, "Env", "null", "[]", '["MODE="]', '["MODE=a","MODE=b"]', '["MODE"]'),
  member(35, "Entrypoint", "null", "[]", '[""]', '["env"]'),
  member(40, "Volumes", "null", "{}", '{"/mnt/a":{}}', '{"/mnt/a:rw":{}}', '{"/data/":{}}'),
  member(60, "ExposedPorts", "null", "{}", '{"80/tcp":{}}', '{"80/tcp":{},"53/udp":{}}'),
  member(20, "StopTimeout", "null", "0", "20"),
  member(
    30,
    "Healthcheck",
    "null",
    "{}",
    '{"Test":["NONE"]}',
    '{"Test":["CMD","true"],"Interval":3600000000000,"Timeout":null,"Retries":0}',
  ),
  member(30, "NetworkingConfig", "null", "{}", '{"EndpointsConfig":{}}'),
  // docker-py, docker-java and dockerode also send arguments of their own functions.
  [30, ',"Runtime":null', ',"name":"one","authConfig":null,"platform":null'],
];

const bindings = [
  '[{"HostIp":"0.0.0.0","HostPort":"8080"}]',
  '[{"HostIp":"0.0.0.0","HostPort":""}]',
  '[{"HostIp":"127.0.0.1","HostPort":"8081"}]',
  '[{"HostIp":"","HostPort":"0"}]',
  '[{"HostIp":null,"HostPort":null}]',
  '[{"HostPort":"8082"}]',
  "[{}]",
].map((list) => `{"80/tcp":${list}}`);

export const hostConfigMembers: OptionTable = [
  ...unset("[]", "Links VolumesFrom GroupAdd DnsOptions DnsSearch Devices DeviceRequests"),
  ...unset("[]", "SecurityOpt CapDrop BlkioWeightDevice BlkioDeviceReadBps DeviceCgroupRules"),
  ...unset('""', "PidMode IpcMode UTSMode UsernsMode CgroupParent CpusetCpus VolumeDriver"),
  ...unset("0", "MemoryReservation NanoCpus CpuShares CpuQuota OomScoreAdj BlkioWeight ShmSize"),
  ...unset("false", "AutoRemove Privileged ReadonlyRootfs PublishAllPorts OomKillDisable Init"),
  ...unset("{}", "StorageOpt Sysctls"),
  member(65, "PortBindings", "null", "{}", ...bindings),
  member(50, "Binds", "null", "[]", '["db:/data:rw"]', '["db:/data/:ro"]', '["/mnt/anon"]'),
  member(
    35,
    "Mounts",
    "null",
    "[]",
    '[{"Type":"volume","Source":"cache","Target":"/opt/x/","ReadOnly":false}]',
    '[{"Type":"volume","Source":null,"Target":"/opt/x","ReadOnly":null,"VolumeOptions":{}}]',
    '[{"Type":"volume","Source":"cache","Target":"/opt/x","VolumeOptions":{"NoCopy":false,"Labels":{},"DriverConfig":{"Name":"local","Options":{}}}}]',
    '[{"Type":"tmpfs","Source":"","Target":"/opt/x","TmpfsOptions":{"SizeBytes":0}}]',
  ),
  member(25, "Tmpfs", "null", "{}", '{"/run":""}', '{"/run":"rw"}'),
  member(
    45,
    "RestartPolicy",
    "null",
    "{}",
    '{"Name":""}',
    '{"Name":"no","MaximumRetryCount":null}',
    '{"Name":"always","MaximumRetryCount":0}',
    '{"Name":"on-failure"}',
  ),
  member(
    35,
    "LogConfig",
    "null",
    "{}",
    '{"Type":"","Config":null}',
    '{"Type":"json-file"}',
    '{"Type":null,"Config":{"max-size":"1m"}}',
  ),
  member(30, "CapAdd", "null", "[]", '["net_admin"]', '["SYS_NICE","CAP_NET_ADMIN"]'),
  member(25, "Dns", "null", "[]", '["10.199.0.53"]'),
  member(25, "ExtraHosts", "null", "[]", '["db.test:10.199.0.7"]'),
  member(25, "Ulimits", "null", "[]", '[{"Name":"core","Soft":0,"Hard":0}]'),
  member(25, "Memory", "null", "0", "67108864"),
  member(20, "MemorySwap", "null", "0", "-1"),
  member(20, "MemorySwappiness", "null", "-1", "0"),
  member(20, "PidsLimit", "null", "0", "-1", "200"),
];

export const execMembers: OptionTable = [
  ...unset('""', "User WorkingDir"),
  ...unset("false", "Privileged"),
  member(30, "Env", "null", "[]", '["MODE=exec"]'),
  [30, ',"Container":"one"', ',"containerId":"one"', ',"id":"one"'],
];

export const updateMembers: OptionTable = [
  ...unset("0", "Memory MemorySwap CpuQuota CpuPeriod BlkioWeight"),
  ...unset('""', "CpusetCpus"),
  member(40, "CpuShares", "null", "0", "256"),
  member(30, "PidsLimit", "null", "0", "300"),
  member(40, "RestartPolicy", "null", "{}", '{"Name":""}', '{"Name":"unless-stopped"}'),
];

export const endpointMembers: OptionTable = [
  member(
    80,
    "EndpointConfig",
    "null",
    "{}",
    '{"Aliases":[],"Links":[],"DriverOpts":{}}',
    '{"Aliases":["store"],"IPAMConfig":null,"Links":null}',
    '{"IPAMConfig":{"IPv4Address":"","IPv6Address":""}}',
  ),
];

export const networkMembers: OptionTable = [
  labels,
  ...unset("false", "Internal Attachable Ingress EnableIPv6"),
  member(50, "Driver", "null", '""', '"bridge"'),
  member(40, "Options", "null", "{}"),
  member(40, "CheckDuplicate", "null", "true"),
  [
    100,
    ...[
      '{"Config":[{"Subnet":"172.30.2.0/24"}]}',
      '{"Driver":"default","Config":[{"Subnet":"172.30.2.0/24","IPRange":null,"Gateway":null,"AuxiliaryAddresses":null}]}',
      '{"Driver":null,"Options":{},"Config":[{"Subnet":"172.30.2.0/24","IPRange":"","Gateway":"172.30.2.1"}]}',
    ].map((value) => `,"IPAM":${value}`),
  ],
];

export const volumeMembers: OptionTable = [
  labels,
  member(60, "Driver", "null", '""', '"local"'),
  member(60, "DriverOpts", "null", "{}"),
];

export const serviceMembers: OptionTable = [
  labels,
  member(40, "UpdateConfig", "null", "{}", '{"Parallelism":0,"FailureAction":"continue"}'),
  member(30, "RollbackConfig", "null", "{}", '{"Parallelism":1,"Order":"start-first"}'),
  member(
    60,
    "EndpointSpec",
    "null",
    "{}",
    '{"Mode":"dnsrr","Ports":[]}',
    '{"Ports":[{"TargetPort":80,"PublishedPort":8080}]}',
    '{"Mode":"vip","Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":null,"PublishMode":"host"}]}',
  ),
];

export const taskMembers: OptionTable = [
  ...unset("[]", "Networks"),
  member(40, "Resources", "null", "{}", '{"Limits":{},"Reservations":{"MemoryBytes":0}}'),
  member(40, "RestartPolicy", "null", "{}", '{"Condition":"none","Delay":0,"MaxAttempts":0}'),
  member(40, "Placement", "null", "{}", '{"Constraints":[],"Preferences":null,"MaxReplicas":0}'),
  member(25, "LogDriver", "null", '{"Name":"json-file"}', '{"Name":"json-file","Options":{}}'),
];

export const containerSpecMembers: OptionTable = [
  labels,
  ...unset("[]", "Command Args Groups Hosts Secrets Configs CapabilityAdd Ulimits"),
  ...unset('""', "Hostname Dir User StopSignal"),
  ...unset("false", "TTY OpenStdin ReadOnly Init"),
  ...unset("{}", "Healthcheck DNSConfig Privileges Sysctls"),
  member(40, "Env", "null", "[]", '["MODE=","A=b"]'),
  member(30, "StopGracePeriod", "null", "0"),
  member(
    40,
    "Mounts",
    "null",
    "[]",
    '[{"Type":"volume","Source":"db","Target":"/data/","ReadOnly":false}]',
    '[{"Type":"volume","Source":null,"Target":"/data","VolumeOptions":{"Labels":{}}}]',
  ),
];
