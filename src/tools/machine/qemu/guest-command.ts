/** Builds the QEMU command lines that the driver runs. */

/** How the guest's CPU is run: with KVM, or with TCG emulation, which is many times slower. */
export type Accelerator = "kvm" | "tcg";

export interface GuestPlan {
  readonly name: string;
  readonly accelerator: Accelerator;
  readonly cpuCount: number;
  readonly memoryMb: number;
  readonly kernel: string;
  readonly ramdisk: string;
  /** The disk files for /dev/vda, vdb and vdc. Only the first is writable. */
  readonly disks: readonly [disk: string, ...archives: string[]];
  /**
   * Whether the guest boots systemd. Such a guest can reboot. For any other guest, a reboot makes
   * QEMU exit.
   */
  readonly isStock: boolean;
  readonly hasSelinux: boolean;
  readonly port: string;
  readonly mac: string;
  readonly consoleLog: string;
  /** The path of the QMP socket. */
  readonly qmpSocket: string;
  readonly pidFile: string;
}

const kernelArguments = "console=ttyS0 loglevel=4 mitigations=off net.ifnames=0";
/** Makes QEMU exit after a kernel panic, together with -no-reboot. */
const exitOnPanic = "panic=-1";

/** Returns the command line that starts the guest in the background. */
export function guestCommand(plan: GuestPlan): readonly string[] {
  const disks = plan.disks.flatMap((file, index) => [
    ...[
      "-drive",
      `if=none,id=disk${index},file=${escapeCommas(file)},${index === 0 ? "format=qcow2,discard=unmap" : "format=raw,readonly=on"}`,
    ],
    ...["-device", `virtio-blk-pci,drive=disk${index}`],
  ]);
  const kernelCommandLine = [
    kernelArguments,
    ...(plan.isStock ? [] : [exitOnPanic]),
    ...(plan.hasSelinux ? ["security=selinux"] : []),
    // QEMU reuses translated code only at the same address, so programs start much faster without address randomization.
    ...(plan.accelerator === "tcg" ? ["norandmaps"] : []),
  ];
  return [
    ...machineArguments(plan.name, plan.accelerator, plan.memoryMb, plan.cpuCount),
    ...["-kernel", plan.kernel, "-initrd", plan.ramdisk, "-append", kernelCommandLine.join(" ")],
    ...(plan.isStock ? [] : ["-no-reboot"]),
    ...disks,
    ...["-netdev", `tap,id=net0,ifname=${plan.port},script=no,downscript=no`],
    ...["-device", `virtio-net-pci,netdev=net0,mac=${plan.mac},romfile=`],
    ...["-device", "virtio-rng-pci", "-serial", `file:${plan.consoleLog}`],
    ...["-qmp", `unix:${escapeCommas(plan.qmpSocket)},server=on,wait=off`],
    ...["-daemonize", "-pidfile", plan.pidFile],
  ];
}

/**
 * Returns the command line of a guest that only boots its kernel and powers off. This proves that
 * the accelerator works, which the existence of /dev/kvm does not.
 */
export function probeCommand(
  accelerator: Accelerator,
  kernel: string,
  ramdisk: string,
): readonly string[] {
  return [
    ...machineArguments("probe", accelerator, 128, 1),
    ...[
      "-kernel",
      kernel,
      "-initrd",
      ramdisk,
      "-append",
      `${kernelArguments} ${exitOnPanic} shoal.probe`,
    ],
    "-no-reboot",
  ];
}

function machineArguments(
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

/** Escapes commas by doubling them, because QEMU uses them to separate options. */
function escapeCommas(value: string): string {
  return value.replaceAll(",", ",,");
}
