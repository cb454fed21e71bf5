/** The command line of a guest: decided here, run by the driver. */

/** How a guest's processor is had: by the kernel, or emulated, which is many times slower. */
export type Accelerator = "kvm" | "tcg";

export interface GuestPlan {
  readonly name: string;
  readonly accelerator: Accelerator;
  readonly processors: number;
  readonly memoryMb: number;
  readonly kernel: string;
  readonly ramdisk: string;
  /** Files of its disks, in the order /dev/vda, vdb, vdc; only the first is written to. */
  readonly disks: readonly [disk: string, ...archives: string[]];
  /** Whether the guest boots systemd. Such a guest can reboot; QEMU exits when any other guest does. */
  readonly isStock: boolean;
  readonly port: string;
  readonly mac: string;
  readonly console: string;
  /** Unix socket of QEMU's control protocol. */
  readonly control: string;
  readonly pidFile: string;
}

const kernelWords = "console=ttyS0 loglevel=4 mitigations=off net.ifnames=0";
/** Makes QEMU exit after a kernel panic, together with -no-reboot. */
const exitOnPanic = "panic=-1";

/** Argv that starts the guest in the background. */
export function guestCommand(plan: GuestPlan): readonly string[] {
  const disks = plan.disks.flatMap((file, index) => [
    ...[
      "-drive",
      `if=none,id=disk${index},file=${escaped(file)},${index === 0 ? "format=qcow2,discard=unmap" : "format=raw,readonly=on"}`,
    ],
    ...["-device", `virtio-blk-pci,drive=disk${index}`],
  ]);
  const append = [
    kernelWords,
    ...(plan.isStock ? [] : [exitOnPanic]),
    // QEMU reuses translated code only at the same address, so programs start much faster without address randomization.
    ...(plan.accelerator === "tcg" ? ["norandmaps"] : []),
  ];
  return [
    ...machineWords(plan.name, plan.accelerator, plan.memoryMb, plan.processors),
    ...["-kernel", plan.kernel, "-initrd", plan.ramdisk, "-append", append.join(" ")],
    ...(plan.isStock ? [] : ["-no-reboot"]),
    ...disks,
    ...["-netdev", `tap,id=net0,ifname=${plan.port},script=no,downscript=no`],
    ...["-device", `virtio-net-pci,netdev=net0,mac=${plan.mac},romfile=`],
    ...["-device", "virtio-rng-pci", "-serial", `file:${plan.console}`],
    ...["-qmp", `unix:${escaped(plan.control)},server=on,wait=off`],
    ...["-daemonize", "-pidfile", plan.pidFile],
  ];
}

/** Argv of a guest that only starts its kernel and switches off: proves that the accelerator runs one, which /dev/kvm alone does not. */
export function probeCommand(
  accelerator: Accelerator,
  kernel: string,
  ramdisk: string,
): readonly string[] {
  return [
    ...machineWords("probe", accelerator, 128, 1),
    ...[
      "-kernel",
      kernel,
      "-initrd",
      ramdisk,
      "-append",
      `${kernelWords} ${exitOnPanic} shoal.probe`,
    ],
    "-no-reboot",
  ];
}

function machineWords(
  name: string,
  accelerator: Accelerator,
  memoryMb: number,
  processors: number,
): readonly string[] {
  return [
    ...["qemu-system-x86_64", "-name", name, "-M", "q35", "-nodefaults", "-no-user-config"],
    ...["-display", "none", "-m", String(memoryMb), "-smp", String(processors)],
    ...(accelerator === "kvm"
      ? ["-accel", "kvm", "-cpu", "host"]
      : ["-accel", "tcg,thread=multi", "-cpu", "max"]),
  ];
}

/** A comma ends a value on QEMU's command line, two are one. */
function escaped(value: string): string {
  return value.replaceAll(",", ",,");
}
