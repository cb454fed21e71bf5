/**
 * The seeds that have found a fault, in the product or in a check. A seed gives the same run only
 * while its simulator draws the same numbers, so each fault also needs a test next to its code.
 */
import type { Case } from "./cases.ts";

export const knownSeeds: readonly (Case & { readonly fault: string })[] = [
  {
    simulator: "raft",
    seed: 20409,
    fault: "the checker missed a leader that lost its term before its first Ready",
  },
  {
    simulator: "raft",
    seed: 30136,
    fault: "the checker ignored the membership of a leader that was still saving its demotion",
  },
  {
    simulator: "full-chaos",
    seed: 672521216,
    fault: "the checker counted a pending global task on a paused node",
  },
  { simulator: "volumes", seed: 137, fault: "a task that died in a power cut was resumed" },
  {
    simulator: "predictions",
    seed: 402,
    fault: "no timing of the nodes had the predicted outcome",
  },
  { simulator: "predictions", seed: 443, fault: "a prediction differed in one node" },
  {
    simulator: "soak",
    seed: 641045,
    fault: "promote and restore did not wait for the lease of a removed node's task",
  },
  {
    simulator: "soak",
    seed: 642664,
    fault: "a plan listed the proxy's tasks under a removed service",
  },
  {
    simulator: "soak",
    seed: 642730,
    fault: "a restore chose the newest snapshot by the nodes' clocks",
  },
  {
    simulator: "soak",
    seed: 642775,
    fault: "a restore chose the newest snapshot by the nodes' clocks",
  },
  { simulator: "soak", seed: 642883, fault: "the judge ignored a user's pause" },
  {
    simulator: "soak",
    seed: 670640,
    fault: "the judge refused the alert of a job that a failed atomic deployment held",
  },
  {
    simulator: "soak",
    seed: 670665,
    steps:
      "deploy:blog:696362,update-service:blog:199400,settle:blog:85966,update-service:blog:999330,settle:blog:85966,deploy:blog:736263,settle:blog:85966",
    fault: "a service was written before its dependency, which took over its route",
  },
  {
    simulator: "soak",
    seed: 737510649,
    steps:
      "deploy:shop_ops:891903,deploy:blog:268355,start-atomic-release:shop_ops:962742,roll-back-stack:blog:576402,roll-back-stack:blog:123680",
    fault: "the judge blamed a deployer for a job that the leader restored",
  },
  {
    simulator: "soak",
    seed: 890115,
    steps: "deploy:blog:708610,release:blog:162427,lose-everything:blog:21996",
    fault: "the operator added a backup in a deployment that had to be aborted",
  },
  {
    simulator: "soak",
    seed: 891014,
    steps:
      "deploy-as-planned:shop_ops:491787,destroy-directory:shop_ops:562943,start-atomic-release:shop_ops:369482",
    fault: "no verdict named the missing volume for which a release step waited",
  },
  {
    simulator: "soak",
    seed: 891084,
    steps: "deploy:shop:645323,scale:shop:44843,release:shop:929438,release:shop:205914",
    fault: "a rollback started a version whose migration a later deployment had replaced",
  },
  {
    simulator: "soak",
    seed: 891120,
    steps:
      "deploy-as-planned:shop_ops:977202,destroy-directory:shop_ops:788509,deploy-as-planned:shop_ops:928214",
    fault: "the judge expected another spec from an update that only repeats steps",
  },
  {
    simulator: "soak",
    seed: 891248,
    steps:
      "deploy:blog:114051,require-user-namespace:blog:983575,deploy:blog:331485,set-quota:blog:724042",
    fault: "the operator did not lift a quota that refused the advised abort",
  },
  {
    simulator: "soak",
    seed: 891464,
    steps:
      "deploy:blog:869804,deploy:blog:323766,abort:blog:495256,abort:blog:432045,update-as-predicted:blog:571304",
    fault: "the judge expected an update that the operator had aborted",
  },
  {
    simulator: "soak",
    seed: 891486,
    steps:
      "deploy:shop_ops:609623,release:shop_ops:74274,deploy:shop_ops:229271,settle:shop_ops:156365,roll-back-stack:shop_ops:239694",
    fault: "the judge took a renamed secret for an update",
  },
  {
    simulator: "soak",
    seed: 891535,
    steps:
      "deploy:shop:644497,release:shop:448252,deploy-as-planned:shop:115522,run-one-off-job:shop:277957",
    fault: "the operator did not prune a renamed service that still had its port",
  },
  {
    simulator: "soak",
    seed: 891891,
    steps:
      "deploy:shop_ops:727072,scale:shop_ops:511659,deploy:shop_ops:384770,abort-release:shop_ops:334801",
    fault: "a service that was only scaled waited for ever for aborted steps",
  },
  {
    simulator: "soak",
    seed: 891907,
    steps:
      "deploy:blog:218052,release:blog:625639,scale:blog:421046,follow-atomic-release:blog:952068",
    fault: "a failed deployment took a service that it had only scaled back by one version",
  },
  {
    simulator: "soak",
    seed: 333,
    steps:
      "deploy:shop_ops:949709,fault:shop_ops:412428,deploy:shop_ops:334170,release:shop_ops:767990,settle:shop_ops:335213,deploy-as-planned:shop_ops:279439,start-atomic-release:shop_ops:784682,remove-stack:shop_ops:609259",
    fault: "stack rm failed for a service that the rollback of a deployment had just removed",
  },
  {
    simulator: "soak",
    seed: 891507,
    steps:
      "deploy:shop_ops:193327,deploy:shop:479685,deploy:shop:863080,fault:shop:774316,run-job:shop:517694,remove-stack:shop:133250,deploy:shop:737368,release:shop:328372,deploy:blog:846616,wait:blog:753507,abort-release:shop:95357",
    fault: "an abort restored a first revision whose release steps had never run",
  },
  {
    simulator: "soak",
    seed: 468,
    steps:
      "deploy:blog:541849,deploy:shop:361589,release:shop:272660,abort-release:shop:681858,deploy:shop_ops:800384,update-as-predicted:shop_ops:323552,autoscale:shop_ops:697892",
    fault: "a deployment that began just before the removal of its service stayed",
  },
  {
    simulator: "soak",
    seed: 629,
    steps: "deploy-two-edits:shop:698647,roll-back-edit:shop:267703,deploy-two-edits:shop:772270",
    fault: "the earlier rollback of an orphan service failed the wait for a deployment",
  },
  {
    simulator: "soak",
    seed: 889,
    fault: "a database that was scaled down kept its second replica, whose volume was empty",
  },
  {
    simulator: "soak",
    seed: 365,
    steps:
      "deploy:shop_ops:352457,deploy:blog:674395,demote-and-promote:shop:456585,wait:shop:527546,move-volume:shop_ops:266671,move-volume:blog:571123,release:blog:345856,release:blog:290440,drain:shop_ops:187031,settle:blog:587005,deploy:blog:601744,move-volume:blog:437375,copy-volume:blog:907159,roll-back-stack:blog:573656,remove-running-node:blog:619345",
    fault: "the simulated repository gave a snapshot a time with a fraction of a millisecond",
  },
];
