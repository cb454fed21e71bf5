/** Reads the IDs of a machine's containers and volumes, as its own root sees them. */
import type { Swarm } from "../../cluster-tests/lib/swarm.ts";
import type { HostIds } from "../site.ts";

export async function readHostIds(swarm: Swarm, node: string, dataRoot: string): Promise<HostIds> {
  // A process can end while it is read.
  const script = `
    grep -sHoE -m1 '[0-9a-f]{64}$' /proc/[0-9]*/cgroup | while IFS=: read -r file id; do
      cd "\${file%/*}" && ids=$(grep -E '^[UG]id:' status) && maps=$(cat uid_map gid_map) &&
        echo "process|$id|"$ids"|"$maps
    done 2>/dev/null
    find ${dataRoot}/volumes/*/_data ! \\( -uid 0 -gid 0 \\) ! \\( -uid 1000 -gid 1000 -path '*_files.*' \\) \\
      -printf 'file|%U:%G %p\\n' 2>/dev/null || true`;
  const rows = (await swarm.machine("ssh", node, script)).split("\n").map((row) => row.split("|"));
  return {
    processes: rows
      .filter(([kind]) => kind === "process")
      .map(([, containerId = "", ids = "", maps = ""]) => ({
        containerId,
        ids: (ids.match(/\d+/g) ?? []).map(Number),
        ranges: [...maps.matchAll(/\d+ (\d+) (\d+)/g)].map(([, first, size]) => ({
          first: Number(first),
          size: Number(size),
        })),
      })),
    foreignFiles: rows.flatMap(([kind, file = ""]) => (kind === "file" ? file : [])),
  };
}
