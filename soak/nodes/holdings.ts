/** Lists what a machine holds: processes, mounts, links, rules and files. */
import type { Swarm } from "../../cluster-tests/lib/swarm.ts";

/**
 * These directories are created for their first user, and then stay. Their contents must go. All
 * image mounts of a node share the two empty layers.
 */
const lastingDirectories = / \/run\/shoal\/(secrets|task-sockets|image-mounts(\/empty[01])?)$/;

/** The elements of the mesh's maps follow its paths, which change by themselves. */
const meshElements = /^rule (elements = \{ )?247\.0\./;

/** iptables creates this built-in chain for its first rule, and keeps it after the last. */
const emptyInputChain = String.raw`\tchain INPUT \{\n[^\n]*policy accept;\n\t\}\n`;

/**
 * Each item is one line that does not change while nothing happens. Images stay until garbage
 * collection needs their space, and the old copies of volumes for a day, so neither is listed.
 */
export async function listHoldings(
  swarm: Swarm,
  node: string,
  dataRoot: string,
): Promise<readonly string[]> {
  const script = `
    ps -eo comm= | grep -vxE 'ps|grep|sh|sed|sleep|node|(node-)?MainThread' | sed 's/^/process /'
    cut -d' ' -f5 /proc/self/mountinfo | sed 's/^/mount /'
    ip -o link | cut -d: -f2 | cut -d@ -f1 | sed 's/^/link/'
    nft -s list ruleset | sed -zE 's/${emptyInputChain}//g' | grep . | sed 's/^\\s*/rule /'
    for file in /run/shoal/netns/*; do
      nsenter --net=$file sh -c 'ip -o link | cut -d: -f2 | cut -d@ -f1; nft -s list ruleset' | sed "s|^\\s*|$file |"
    done 2>/dev/null
    find /run/shoal ${dataRoot}/containers ${dataRoot}/volumes ${dataRoot}/restic/scratch -mindepth 1 -name .copies -prune -o -print 2>/dev/null | sed 's/^/file /'`;
  const output = await swarm.machine("ssh", node, script);
  const lines = output
    .split("\n")
    .filter((line) => !lastingDirectories.test(line) && !meshElements.test(line))
    .map(maskMeshIdentity);
  const counts = new Map<string, number>();
  return lines.map((line) => {
    const count = (counts.get(line) ?? 0) + 1;
    counts.set(line, count);
    return `${node}: ${line}${count > 1 ? ` (${count})` : ""}`;
  });
}

/** A node that joins again gets another mesh interface and address. A leftover still counts twice. */
function maskMeshIdentity(line: string): string {
  return line
    .replace(/wg-shoal-\w+/g, "wg-shoal-ID")
    .replace(/\b247\.0\.\d+\.\d+/g, "MESH-ADDRESS");
}
