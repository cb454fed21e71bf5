/** Limits on Dockerfiles and ignore files. */

/**
 * @limit Builds: Lines of a Dockerfile.
 *
 * Maximum number of lines in a Dockerfile, including comments and heredocs.
 */
export const linesMax = 200_000;
/** @limit Builds: Line of a Dockerfile, in characters. The same as in Docker. */
export const lineCharactersMax = 65_535;
/** @limit Builds: Instructions. The `ONBUILD` triggers of a base image have the same limit. */
export const instructionsMax = 5_000;
/** @limit Builds: Text of all instructions, in characters. Comments and heredocs do not count. */
export const instructionCharactersMax = 1_000_000;
/** @limit Builds: Stages. */
export const stagesMax = 1_000;
/**
 * @limit Builds: Word after variable expansion, in characters.
 *
 * Variables that refer to each other can double in size with each line.
 */
export const wordCharactersMax = 1_000_000;
/** @limit Builds: Pattern in `${name#pattern}`, in characters. */
export const patternCharactersMax = 256;
/**
 * @limit Builds: Nesting of substitutions, in levels.
 *
 * Maximum nesting depth of `${name:-${other:-…}}`.
 */
export const expansionDepthMax = 100;
/**
 * @limit Builds: Variable expansion in one instruction, in steps. Copying a character is one step.
 * All `FROM` lines and the `ARG` lines before them count as one instruction.
 *
 * Maximum work to expand the variables of one instruction, in steps. Copying a character costs one
 * step, and matching it costs more.
 */
export const expansionStepsMax = 16_000_000;
/** @limit Builds: Names in one `ENV`, `LABEL` or `ARG`. */
export const namesMax = 20_000;
/**
 * @limit Builds: Ports in one `EXPOSE`.
 *
 * Maximum number of ports in one EXPOSE, enough for every TCP and UDP port.
 */
export const exposedPortsMax: number = 2 * 65_535;
/**
 * @limit Builds: Patterns of `.dockerignore` or `--exclude`, in characters. BuildKit clients apply
 * `.dockerignore` themselves, without this limit.
 */
export const ignoreCharactersMax = 250_000;
/**
 * @limit Builds: Matching one path against patterns, in steps. A step compares one character or
 * name.
 */
export const pathStepsMax = 4_000_000;
/** @limit Builds: Double stars inside of the names of one pattern. An example is `a**b`. */
export const innerDoubleStarsMax = 4;
