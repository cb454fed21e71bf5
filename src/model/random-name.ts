/** Generates names for unnamed objects from an adjective and the surname of a scientist. */
import type { Random } from "../lib/random.ts";

const adjectives = (
  "able airy alert ample amused apt awake balmy bold brave breezy bright brisk busy calm candid careful cheery chief civil clear clever " +
  "cosy crisp curious daring deep deft eager early earnest easy elated epic exact fabled fair famous fast festive fine firm fluent fond " +
  "frank free fresh gentle giddy glad golden good grand great happy hardy hearty helpful honest hopeful humble jolly jovial keen kind " +
  "lively loyal lucid lucky mellow merry mighty mild modest neat nimble noble open patient placid plucky polite prime proud quick quiet " +
  "ready relaxed robust sage serene sharp sincere sleek smart smooth snug sober solid sound sparkling speedy spry stable steady stoic " +
  "sturdy subtle sunny sure swift tender thorough tidy tranquil true trusty upbeat valiant vivid warm wise witty worthy zealous zesty"
).split(" ");

const surnames = (
  "abel adleman agnesi ampere anning apgar archimedes babbage backus banach banneker bartik bell bernoulli berzelius bohr boole borlaug " +
  "bose boyle brahe brahmagupta burnell cantor carson carver cerf chandra chatelet church clarke codd conway copernicus cori coulomb " +
  "cray curie darwin davy dijkstra dirac einstein elion euclid euler faraday fermat fermi feynman fibonacci fleming fourier franklin " +
  "galileo galois gauss germain goodall gray hamilton hamming hardy heaviside hertz herschel hilbert hodgkin hoare hopper hubble huygens " +
  "hypatia ibnsina johnson joule kepler khwarizmi kilby knuth kovalevskaya lagrange lamarr lamport laplace leavitt leibniz linnaeus liskov " +
  "lovelace mandelbrot maxwell mayer mccarthy mcclintock meitner mendel mendeleev mirzakhani moore napier nash newton noether ohm ostrom " +
  "pascal pasteur pauling perlman planck poincare ptolemy ramanujan riemann ritchie rubin rutherford sagan salk shannon snow somerville " +
  "tesla thales thompson torvalds turing volta wallace watt wien wiles wing wozniak wright wu yalow yonath zuse"
).split(" ");

/** The number of names to try before appending a number. */
const triesMax = 16;
/** The initial upper bound of the appended number. It grows tenfold with each attempt. */
const firstNumberMax = 10;

/**
 * Returns a name such as `calm_hopper` for which `isTaken` is false. If many names are taken, it
 * appends a number, as in `calm_hopper7`.
 */
export function randomName(
  random: Pick<Random, "below">,
  isTaken: (name: string) => boolean,
): string {
  for (let tries = 1, numberMax = firstNumberMax; ; tries += 1) {
    const words = `${pick(adjectives, random)}_${pick(surnames, random)}`;
    if (tries > triesMax) numberMax *= 10;
    const name = tries > triesMax ? `${words}${random.below(numberMax)}` : words;
    if (!isTaken(name)) return name;
  }
}

function pick(words: readonly string[], random: Pick<Random, "below">): string {
  return words[random.below(words.length)] ?? "";
}
