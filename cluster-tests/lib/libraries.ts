/**
 * An `ldd` for the programs that tests copy into images. It prefers Debian's libraries, because an
 * image does not search the other directories that the host may have configured.
 */
export const ldd = "LD_LIBRARY_PATH=/lib/$(uname -m)-linux-gnu ldd";
