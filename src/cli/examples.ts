/** The examples in the help of `shoal` and of its everyday commands. */

export interface Example {
  readonly purpose: string;
  /** The lines that a user types. */
  readonly lines: readonly string[];
}

function example(purpose: string, ...lines: readonly string[]): Example {
  return { purpose, lines };
}

/** The first screen of `shoal --help`. */
export const everydayPath: readonly Example[] = [
  example(
    "1. Install Shoal on your servers over SSH, and connect to the new swarm",
    "shoal swarm create root@192.0.2.11 root@192.0.2.12 root@192.0.2.13",
    "shoal context use shoal",
  ),
  example(
    "2. In the folder shop with its compose.yaml, review and deploy the project",
    "shoal stack plan",
    "shoal stack deploy",
  ),
  example(
    "3. See what runs, or why a service does not",
    "shoal service ls",
    "shoal service explain shop_web",
  ),
  example("4. Follow the logs of a service", "shoal logs --follow shop_web"),
  example("5. Undo a bad deployment", "shoal stack rollback --wait shop"),
];

/** The examples of each command, by its full name. */
export const commandExamples: ReadonlyMap<string, readonly Example[]> = new Map([
  [
    "shoal swarm create",
    [
      example("Check a server, and change nothing", "shoal swarm create --dry-run root@192.0.2.11"),
      example(
        "Create a swarm that survives the loss of one server",
        "shoal swarm create root@192.0.2.11 root@192.0.2.12 ubuntu@192.0.2.13",
      ),
    ],
  ],
  [
    "shoal stack plan",
    [
      example("Show what the project in this folder would change", "shoal stack plan"),
      example("Include the values of variables and commands", "shoal stack plan --show-values"),
    ],
  ],
  [
    "shoal stack deploy",
    [
      example("Build and deploy the project in this folder", "shoal stack deploy"),
      example(
        "Add a second Compose file, and name the stack",
        "shoal stack deploy -f compose.yaml -f compose.prod.yaml shop",
      ),
      example(
        "In a pipeline, refuse any loss and print the result as JSON",
        "shoal stack deploy --fail-on-loss --format json",
      ),
      example(
        'Deploy a file as "docker stack deploy" does',
        "shoal stack deploy -c stack.yml shop",
      ),
    ],
  ],
  [
    "shoal service explain",
    [
      example("Show the state of a service and the next step", "shoal service explain shop_web"),
      example("Find out why it was slow", "shoal service explain --since 12h shop_web"),
    ],
  ],
  [
    "shoal logs",
    [
      example("Follow the logs of a service", "shoal logs --follow --tail 20 shop_web"),
      example(
        "Search the last hour of a stack, including its removed tasks",
        "shoal logs --stack shop --since 1h --grep 'error|timeout'",
      ),
    ],
  ],
  [
    "shoal stack rollback",
    [
      example("Return to the last good revision", "shoal stack rollback --wait shop"),
      example(
        "Choose a revision, and see what would change",
        "shoal stack history shop",
        "shoal stack rollback --to 7 --dry-run shop",
      ),
    ],
  ],
]);

export function formatExamples(examples: readonly Example[]): string {
  return examples
    .map(({ purpose, lines }) => [`# ${purpose}`, ...lines].map((line) => `  ${line}`).join("\n"))
    .join("\n\n");
}
