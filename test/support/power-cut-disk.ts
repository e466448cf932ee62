/* A disk that loses power: whatever was written to it but not synced is gone afterwards. It needs root and a loop device. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { temporaryDirectory } from './temporary-directory.ts'

/** The file system commits its journal only when a program asks it to, so a missing sync cannot go unnoticed by luck. */
const MOUNT_OPTIONS = 'loop,commit=600,noinit_itable'

/** The ioctl EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, for which Node.js has no binding. */
const SHUT_DOWN =
  'for (@ARGV) { open(my $d, "<", $_) or die $!; my $f = pack("L", 2); ioctl($d, 0x8004587D, $f) or die $! }'

export class PowerCutDisk {
  /** Where it is mounted. */
  readonly path: string
  readonly #folder: string
  #boots = 0
  #isOn = false

  constructor(cleanup: Parameters<typeof temporaryDirectory>[0], sizeBytes = 4 * 2 ** 30) {
    // This is registered first, for runners that clean up in that order, and last, for those that reverse it.
    cleanup.after(() => this.#unmount())
    this.#folder = temporaryDirectory(cleanup)
    cleanup.after(() => this.#unmount())
    this.path = join(this.#folder, 'disk')
    mkdirSync(this.path)

    writeFileSync(this.#image(), '')
    truncateSync(this.#image(), sizeBytes)
    execFileSync('mkfs.ext4', ['-q', '-E', 'lazy_itable_init=1,lazy_journal_init=1', this.#image()])
    this.#mount()
  }

  /** From now on, nothing reaches these disks, and every use of them fails. Stop their programs before or right after this. */
  static cut(...disks: readonly PowerCutDisk[]): void {
    // On a disk that is not mounted, the ioctl would reach the file system around it.
    const paths = disks.flatMap((disk) => (disk.#isOn ? disk.path : []))
    if (paths.length > 0) execFileSync('perl', ['-e', SHUT_DOWN, ...paths])
    for (const disk of disks) disk.#isOn = false
  }

  /** Mounts what had reached the disk. It uses a copy, because a sandbox or a dying process may still hold the old file system. */
  switchOn(): void {
    const old = this.#image()
    this.#unmount()
    this.#boots++

    execFileSync('cp', ['--sparse=always', old, this.#image()])
    rmSync(old)
    this.#mount()
  }

  /** Writes everything out, as if the machine had been idle for a while. */
  sync(): void {
    execFileSync('sync', ['-f', this.path])
  }

  #image(): string {
    return join(this.#folder, `${this.#boots}.img`)
  }

  #mount(): void {
    execFileSync('mount', ['-o', MOUNT_OPTIONS, this.#image(), this.path])
    this.#isOn = true
  }

  #unmount(): void {
    this.#isOn = false
    spawnSync('umount', ['--lazy', this.path])
  }
}
