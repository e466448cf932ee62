import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { randomBytes } from 'node:crypto'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { reportCrashesIn } from '../../support/crashes.ts'
import type { TestMachine } from './namespaces.ts'
import { type Cleanup, eventually } from './node-process.ts'

const root = resolve(import.meta.dirname, '../../..')
/** An abandoned machine shuts down automatically after this long, which is the timeout of a test. */
const LIFETIME_SECONDS_MAX = 1_800
/** Exit code of systemd-nspawn when the machine requests a reboot. */
const EXIT_REBOOT = 133

export interface Outcome {
  code: number
  stdout: string
  stderr: string
}

/** A machine run by systemd, with its own processes, users, network (loopback only) and `/etc`, `/srv`, `/var`. */
export interface Machine {
  /** The outer directory that is the machine's `/`. `/usr` is shared with the outer system, read-only. */
  readonly root: string
  /** Runs a command as root. A failure is returned, not thrown. */
  run(command: readonly string[], environment?: Readonly<Record<string, string>>): Promise<Outcome>
  /** Runs a command that must succeed and returns its output. */
  must(command: readonly string[], environment?: Readonly<Record<string, string>>): Promise<string>
  /** Runs the `p2p` command installed on the machine. */
  p2p(args: readonly string[], environment?: Readonly<Record<string, string>>): Promise<Outcome>
  /** Reboots cleanly and resolves when the machine is up again. */
  reboot(): Promise<void>
  /** Kills all of its processes at once. Its network stays up. */
  powerOff(): Promise<void>
  powerOn(): Promise<void>
}

interface MachineOptions {
  host?: TestMachine
  hasDpkg?: boolean
  hasFirewall?: boolean
}

/** Paths of Node.js and P2P Core, executable by every user of the machine. */
const PROGRAM = ['/opt/node', '/opt/p2p-core/bin/p2p.cjs'] as const

/**
 * Boots a machine and removes it after the test. It boots again whenever it reboots itself. Requires root on Linux and systemd-container.
 * @param options.host the test machine whose network to use; if set, nothing is installed
 * @param options.hasDpkg gives the machine a writable `/usr` and an empty package database
 * @param options.hasFirewall lets root change the nftables rules of `host`, which it always may in a network of its own
 */
export async function bootMachine(t: Cleanup, options: MachineOptions = {}): Promise<Machine> {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-machine-'))
  const groups = new ControlGroupsOfMachine(basename(directory))
  let running: Promise<Running> | undefined
  let isRemoved = false
  t.after(async () => {
    isRemoved = true
    const last = await running?.catch(() => undefined)
    if (last) await checkJournal(last)
    await last?.end()
    await groups.remove()
    rmSync(directory, { recursive: true, force: true })
  })
  const machineRoot = makeRoot(directory)
  if (options.hasDpkg) {
    for (const path of ['usr-changes', 'root/var/lib/dpkg/info', 'root/var/lib/dpkg/updates'])
      mkdirSync(join(directory, path), { recursive: true })
    writeFileSync(join(machineRoot, 'var/lib/dpkg/status'), '')
  }
  const powerOn = async (): Promise<void> => {
    running = boot(machineRoot, groups, options)
    const { ended } = await running
    // The next command reports a failure to boot.
    ended.then((code) => (code === EXIT_REBOOT && !isRemoved ? powerOn() : undefined)).catch(() => {})
  }
  await powerOn()
  const current = (): Promise<Running> => running as Promise<Running>
  const run = async (command: readonly string[], environment = {}): Promise<Outcome> => {
    const { init, hasEnded } = await current()
    // Another process may have its PID by now.
    if (hasEnded()) return { code: -1, stdout: '', stderr: 'The machine is off' }
    const outcome = await runOn(init, command, environment)
    reportCrashesIn(outcome.stderr)
    return outcome
  }
  return {
    root: machineRoot,
    run,
    async must(command, environment) {
      const { code, stdout, stderr } = await run(command, environment)
      if (code !== 0) throw new Error(`${command.join(' ')} exited with code ${code}:\n${stdout}${stderr}`)
      return stdout
    },
    p2p: (args, environment) => run([...PROGRAM, ...args], environment),
    async reboot() {
      await checkJournal(await current())
      const { ended } = await current()
      await run(['systemctl', 'reboot'])
      const code = await ended
      if (code !== EXIT_REBOOT) throw new Error(`The machine exited with code ${code} instead of rebooting`)
      await current()
    },
    async powerOff() {
      await checkJournal(await current())
      const { init, ended, hasEnded } = await current()
      if (!hasEnded()) process.kill(init, 'SIGKILL')
      await ended
    },
    powerOn,
  }
}

/** Creates a root file system with users, a machine ID and no enabled units. */
function makeRoot(directory: string): string {
  const machineRoot = join(directory, 'root')
  for (const name of ['etc', 'usr', 'var', 'srv', 'home', 'opt', 'root'])
    mkdirSync(join(machineRoot, name), { recursive: true })
  for (const name of ['bin', 'sbin', 'lib', 'lib64']) symlinkSync(`usr/${name}`, join(machineRoot, name))
  for (const name of ['passwd', 'group', 'nsswitch.conf', 'ld.so.cache', 'login.defs']) {
    if (existsSync(join('/etc', name))) cpSync(join('/etc', name), join(machineRoot, 'etc', name))
  }
  // Debian's /usr/bin/awk is a link to this one.
  cpSync('/etc/alternatives/awk', join(machineRoot, 'etc/alternatives/awk'))
  cpSync('/usr/lib/os-release', join(machineRoot, 'etc/os-release'))
  // Without a machine ID, systemd assumes a first boot and enables every unit.
  writeFileSync(join(machineRoot, 'etc/machine-id'), `${randomBytes(16).toString('hex')}\n`)
  return machineRoot
}

interface Running {
  /** PID of its init process in the outer namespace. */
  init: number
  ended: Promise<number | null>
  hasEnded: () => boolean
  end(): Promise<void>
}

/** Reports the crashes of this boot. The journal is in memory, so call this before the machine goes down. */
async function checkJournal({ init, hasEnded }: Running): Promise<void> {
  if (hasEnded()) return
  const { stdout } = await runOn(init, ['journalctl', '--output=cat'], {})
  reportCrashesIn(stdout)
}

async function boot(
  machineRoot: string,
  groups: ControlGroupsOfMachine,
  { host, hasDpkg, hasFirewall }: MachineOptions,
): Promise<Running> {
  const name = basename(dirname(machineRoot))
  // The process moves itself into a dedicated cgroup before it executes the container.
  const intoGroup = 'echo $$ >"$1/cgroup.procs" && shift && exec "$@"'
  const container: ChildProcess = spawn(
    'sh',
    [
      '-c',
      intoGroup,
      'sh',
      groups.make(),
      ...`timeout --foreground --kill-after=10 ${LIFETIME_SECONDS_MAX}`.split(' '),
      ...'systemd-nspawn --boot --register=no --keep-unit --console=pipe'.split(' '),
      hasDpkg ? `--overlay=/usr:${join(dirname(machineRoot), 'usr-changes')}:/usr` : '--bind-ro=/usr',
      `--directory=${machineRoot}`,
      `--machine=${name}`,
      ...(hasFirewall ? ['--capability=CAP_NET_ADMIN'] : []),
      ...(host
        ? [`--network-namespace-path=/run/netns/${host.name}`]
        : ['--private-network', `--bind-ro=${root}:/opt/p2p-core`, `--bind-ro=${process.execPath}:${PROGRAM[0]}`]),
    ],
    { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1' } },
  )
  let said = ''
  for (const stream of [container.stdout, container.stderr]) stream?.on('data', (chunk) => (said += chunk))
  const ended = once(container, 'exit').then(([code]) => code as number | null)
  const hasEnded = (): boolean => container.exitCode !== null || container.signalCode !== null
  const end = async (): Promise<void> => {
    if (!hasEnded()) container.kill('SIGTERM')
    await ended
  }
  try {
    const init = await eventually(
      async () => {
        if (container.exitCode !== null) throw new Error(`The machine failed to boot:\n${said}`)
        const [child] = childrenOf(container.pid as number)
        return child === undefined ? undefined : childrenOf(child).find((pid) => nameOf(pid) === 'systemd')
      },
      (pid) => pid !== undefined,
    )
    const isUp = ({ stdout }: Outcome): boolean => stdout.trim() === 'running'
    await eventually(() => runOn(init as number, ['systemctl', 'is-system-running', '--wait'], {}), isUp)
    return { init: init as number, ended, hasEnded, end }
  } catch (error) {
    await end()
    throw error
  }
}

function childrenOf(pid: number): number[] {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean).map(Number)
  } catch {
    return []
  }
}

function nameOf(pid: number): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trim()
  } catch {
    return undefined
  }
}

function runOn(
  init: number,
  command: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<Outcome> {
  const inside = ['-t', String(init), '-m', '-u', '-i', '-n', '-p', '-C', '--', ...command]
  const env = { PATH: '/usr/sbin:/usr/bin', HOME: '/root', NO_COLOR: '1', ...environment }
  return new Promise((done) => {
    const child = execFile('nsenter', inside, { env, maxBuffer: 2 ** 26 }, (_error, stdout, stderr) =>
      done({ code: child.exitCode ?? -1, stdout, stderr }),
    )
  })
}

/** The outer cgroups under which the machine creates its own. */
class ControlGroupsOfMachine {
  readonly #places: readonly string[]

  constructor(name: string) {
    const mounts = readFileSync('/proc/self/mounts', 'utf8').split('\n')
    const unified = mounts.map((line) => line.split(' ')).find(([, , type]) => type === 'cgroup2')?.[1]
    if (unified === undefined) throw new Error('This machine has no cgroup v2 hierarchy')
    // If cgroup v1 is also mounted, systemd-nspawn creates a group in its systemd hierarchy too.
    this.#places = [join(unified, name), join(dirname(unified), 'systemd', name)]
  }

  make(): string {
    mkdirSync(this.#places[0] as string, { recursive: true })
    return this.#places[0] as string
  }

  /** Kills any processes left by a machine that took too long to shut down. */
  async remove(): Promise<void> {
    const own = this.#places[0] as string
    if (existsSync(own)) {
      writeFileSync(join(own, 'cgroup.kill'), '1')
      const events = async (): Promise<string> => readFileSync(join(own, 'cgroup.events'), 'utf8')
      await eventually(events, (text) => text.includes('populated 0'))
    }
    for (const place of this.#places) if (existsSync(place)) removeGroup(place)
  }
}

/** Removes a cgroup tree, which by now contains only empty groups. */
function removeGroup(place: string): void {
  for (const entry of readdirSync(place, { withFileTypes: true })) {
    if (entry.isDirectory()) removeGroup(join(place, entry.name))
  }
  rmdirSync(place)
}
