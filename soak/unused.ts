/** The commands and labels that the operator never uses, each with the reason. */

/** An entry for a group covers all of its commands. */
export const unusedCommands: Readonly<Record<string, string>> = {
  completion: "It prints a script for an interactive shell, and does not contact the swarm.",
  context: "It changes files on the operator's computer, and does not contact the swarm.",
  dashboard: "Its sign-in link needs a browser.",
  doctor: "It checks the host on which it runs, and the operator works from outside the nodes.",
  "import docker": "It needs a Docker swarm to import.",
  machine: "It is the harness itself, which creates the nodes and injects their faults.",
  raft: "It works on the files of a stopped manager, and the operator works through the API.",
  "registry token": "The nodes of the harness run no built-in registry.",
  "swarm abort-upgrade": "The nodes of the harness have no packages, so no upgrade can begin.",
  "swarm init": "The harness creates the swarm, and all episodes of a run share it.",
  "system dial-stdio": "Clients run it over SSH, which the nodes of the harness do not have.",
};

/** The labels that Shoal sets itself need no entry. */
export const unusedLabels: Readonly<Record<string, string>> = {
  "shoal.volume.files": "The deployment of a project sets it, and no user writes it.",
};
