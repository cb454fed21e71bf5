/** Finds the published ports of databases that suit a laptop, but not a server. */
import type { ServiceSpecJson } from "../../../specs/engine-types.ts";

const databases: ReadonlyMap<number, string> = new Map([
  [1433, "SQL Server"],
  [1521, "Oracle Database"],
  [2379, "etcd"],
  [3306, "MySQL"],
  [5432, "PostgreSQL"],
  [5672, "RabbitMQ"],
  [5984, "CouchDB"],
  [6379, "Redis"],
  [6432, "PgBouncer"],
  [7687, "Neo4j"],
  [8086, "InfluxDB"],
  [9042, "Cassandra"],
  [9200, "Elasticsearch"],
  [11211, "Memcached"],
  [26257, "CockroachDB"],
  [27017, "MongoDB"],
]);

/** `keepsLoopback` is false for a stack file, which publishes a port on 127.0.0.1 too. */
export function warnAboutDatabasePorts(
  specs: readonly ServiceSpecJson[],
  keepsLoopback: boolean,
): string[] {
  return specs.flatMap(({ Name, EndpointSpec }) =>
    (EndpointSpec?.Ports ?? []).flatMap(
      ({ TargetPort: target = 0, PublishedPort: published, PublishMode }) => {
        const database = databases.get(target) ?? databases.get(published ?? 0);
        if (database === undefined) return [];
        const nodes = PublishMode === "host" ? "the nodes of its tasks" : "every node";
        const remedy = keepsLoopback
          ? `write "127.0.0.1:${published || target}:${target}"`
          : "remove it from ports";
        return `service ${Name}: the ${database} port is open to the network on ${nodes}, as ${published ? `port ${published}` : "a port from 30000"}; other services reach it without that, so ${remedy}, and use "shoal service forward ${Name} ${target}"`;
      },
    ),
  );
}
