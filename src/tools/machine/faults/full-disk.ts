/** Shell scripts that fill the filesystem of the current directory and free it again. */

/** Allocates all free blocks without writing to them, in progressively smaller files. */
export const fillDiskScript = `n=0
for size in 1024M 64M 4M 1M 64K 4K 1K; do
  while fallocate -l "$size" ".full.$n" 2> /dev/null; do n=$((n + 1)); done
  rm -f ".full.$n"
done`;

export const freeDiskScript = "rm -f .full.*";

/** Creates empty files until no inode is left, and fails if it stops for another reason. */
export const fillInodesScript = `n=0
mkdir -p .no-inodes 2> /dev/null
while true 2> /dev/null > ".no-inodes/$$.$n"; do n=$((n + 1)); done
[ "$(stat -f -c %d .)" -lt 100 ] || { echo "the disk has no space for more files" >&2; exit 1; }`;

export const freeInodesScript = "rm -rf .no-inodes";
