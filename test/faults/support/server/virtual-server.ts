/* A Debian 13 server with a kernel of its own, from scripts/build-server-image.sh. It shares a network only with the test, which is the laptop. */
import '../../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { SERVER_IMAGE } from '../../../../scripts/parts.ts'
import { pinnedNpmDirectory } from '../../../../src/upgrades/releases/own-npm.ts'
import type { Outcome } from '../../../e2e/support/machine.ts'
import type { Cleanup } from '../../../e2e/support/node-process.ts'
import { reportCrashesIn } from '../../../support/crashes.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** As in most clouds, it is translated to the address of the server's interface. */
export const PUBLIC_ADDRESS = '203.0.113.1'
export const LAPTOP_ADDRESS = '10.9.0.254'

/** User-mode Linux drops merged packets, hence gso_max_segs. */
const NETWORK = `ip tuntap add tap0 mode tap
ip address add ${LAPTOP_ADDRESS}/24 dev tap0
ip link set tap0 gso_max_segs 1 up
ip route add ${PUBLIC_ADDRESS} dev tap0
nft 'table ip cloud { chain out { type nat hook output priority -100; ip daddr ${PUBLIC_ADDRESS} dnat to 10.9.0.1; }; }'`

/** The kernel switches between host processes at every system call, which is much faster on one core. It panics if Node.js uses io_uring. */
const BOOT = `cd "$1/kernel"
mount -t proc proc proc
mount --rbind /dev dev
mount -t tmpfs -o size=3G tmpfs dev/shm
mount --bind "$2" mnt
TMPDIR=/dev/shm taskset -c "$(cut -d ' ' -f 39 /proc/self/stat)" chroot . /usr/bin/linux.uml mem=2048M ubd0=/mnt/disk root=/dev/ubda rw \\
  vec0:transport=tap,ifname=tap0,mac=52:54:00:00:00:01 security=apparmor sysctl.kernel.io_uring_disabled=2 con=null con0=null,fd:1 uml_dir=/dev/shm
exit`

/** The server is many times slower than a real one. */
const PATIENCE_MS = 8 * 60_000

/** Repeats a check until it passes. */
export async function patiently<T>(check: () => Promise<T>): Promise<T> {
  const limitMs = performance.now() + PATIENCE_MS
  for (;;) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > limitMs) throw error
    }
    await setTimeout(3_000)
  }
}

export class VirtualServer {
  /** The options with which `p2p` runs on the laptop. */
  readonly laptop: { cwd: string; env: Record<string, string> }
  /** The end of what the kernel has printed. */
  console = ''
  #kernel: { child: ChildProcess; closed: Promise<unknown> } | undefined

  constructor(cleanup: Cleanup) {
    const cwd = temporaryDirectory(cleanup, 'p2p-server-')
    cleanup.after(async () => {
      await this.#checkJournal()
      await this.cutPower()
    })
    execFileSync('sh', ['-ec', NETWORK])
    execFileSync('cp', ['--sparse=always', join(SERVER_IMAGE, 'disk'), cwd])
    writeFileSync(
      join(cwd, 'known_hosts'),
      `${PUBLIC_ADDRESS} ${readFileSync(join(SERVER_IMAGE, 'host-key.pub'), 'utf8')}`,
    )
    writeFileSync(join(cwd, 'ssh_config'), `IdentityFile ${SERVER_IMAGE}/key\nUserKnownHostsFile ${cwd}/known_hosts\n`)
    mkdirSync(join(cwd, 'bin'))
    writeFileSync(join(cwd, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F '${cwd}/ssh_config' "$@"\n`, { mode: 0o755 })
    const env = {
      PATH: `${cwd}/bin:${process.env['PATH']}:${pinnedNpmDirectory()}`,
      TMPDIR: cwd,
      XDG_CONFIG_HOME: join(cwd, 'xdg'),
      XDG_CACHE_HOME: join(cwd, 'cache'),
      DOCKER_HOST: `unix://${cwd}/no-engine.sock`,
      USER: 'ada',
    }
    this.laptop = { cwd, env }
  }

  /** Resolves when SSH works. */
  async boot(): Promise<void> {
    const isolated = ['--pdeathsig', 'KILL', 'unshare', '--mount', '--pid', '--fork', '--kill-child', 'sh', '-ec', BOOT]
    const child = spawn('setpriv', [...isolated, 'sh', SERVER_IMAGE, this.laptop.cwd], {
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    })
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text) => (this.console = (this.console + text).slice(-4_000)))
    this.#kernel = { child, closed: once(child, 'close') }
    await patiently(async () => child.exitCode ?? child.signalCode ?? (await this.must('true')))
    assert.equal(child.exitCode, null, this.console)
  }

  /** Whatever the kernel has not yet written to the disk is lost. */
  async cutPower(): Promise<void> {
    this.#kernel?.child.kill('SIGKILL')
    await this.#kernel?.closed
  }

  /** Reports the crashes of every boot. */
  async #checkJournal(): Promise<void> {
    if (!this.#kernel || this.#kernel.child.killed) return
    const { stdout } = await this.run('journalctl --unit=p2p --output=cat')
    reportCrashesIn(stdout)
  }

  /** Runs a shell script as root. */
  run(script: string): Promise<Outcome> {
    const options = ['BatchMode=yes', 'ConnectTimeout=30', 'ServerAliveInterval=30'].flatMap((option) => ['-o', option])
    return new Promise((resolve) => {
      const child = execFile(
        join(this.laptop.cwd, 'bin/ssh'),
        ['-n', ...options, `root@${PUBLIC_ADDRESS}`, `set -e; ${script}`],
        { maxBuffer: 2 ** 26 },
        (_, stdout, stderr) => resolve({ code: child.exitCode ?? -1, stdout, stderr }),
      )
    })
  }

  async must(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(script)
    assert.equal(code, 0, `${script}\n${stdout}${stderr}`)
    return stdout.trim()
  }
}
