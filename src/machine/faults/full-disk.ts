/** Shell scripts that fill the filesystem of the current directory and free it again. */

/** Allocates all free blocks without writing to them, in progressively smaller files. */
export const fillDiskScript = `n=0
for size in 1024M 64M 4M 1M 64K 4K; do
  while fallocate -l "$size" ".full.$n" 2> /dev/null; do n=$((n + 1)); done
  rm -f ".full.$n"
done`;

export const freeDiskScript = "rm -f .full.*";
