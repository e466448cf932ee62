/*
 * A real container engine for one test file. Importing this module moves the process into its own network, PID, mount and cgroup namespaces,
 * so the engine's bridges, mounts and containers disappear with the process. P2P_TEST_ENGINE selects `docker` (the default: a current
 * release with the containerd image store and BuildKit), `docker-20` or `podman`, and P2P_TEST_PODMAN the prefix of another installation of Podman, such as conda-forge's.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import tar from 'tar-stream'
import { CURRENT_DOCKER, ENGINES } from '../../../scripts/parts.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { EngineClient } from '../../../src/runtime/index.ts'
import type { ContainerImage } from '../../../src/service/index.ts'
import { isLeftOut } from './left-out.ts'

const MARK = 'P2P_TEST_ENGINE_NAMESPACES'
const PODMAN = process.env['P2P_TEST_PODMAN'] ?? '/usr'

/** Why the tests of containers cannot run; false if they can. */
export const NO_ENGINE = ['container engines', 'current Docker'].some(isLeftOut) && 'no container engine'

if (!NO_ENGINE && process.env[MARK] === undefined) {
  const namespaces = ['--net', '--pid', '--cgroup', '--mount-proc', '--fork', '--kill-child']
  const args = [
    'unshare',
    ...namespaces,
    join(ENGINES, 'usr/bin/tini-static'),
    '--',
    process.execPath,
    ...process.execArgv,
    ...process.argv.slice(1),
  ]
  process.execve?.('/usr/bin/unshare', args, { ...process.env, [MARK]: '1' })
}

/** Where the engine unpacks images. It is on the disk, but visible only in this mount namespace. */
export const ENGINE_TEMPORARY = '/run/engine-temporary'

type EngineKind = 'docker' | 'docker-20' | 'podman'

export interface TestEngine {
  kind: EngineKind
  socketPath: string
  client: EngineClient
  /** Runs the `docker` command against this engine. */
  docker: (...args: string[]) => string
  load: (image: ContainerImage, name: string) => Promise<void>
  /** Shuts the engine's service down. Docker also stops its containers. */
  stop(): Promise<void>
  start(): Promise<void>
}

/** Starts the engine on a private socket. Call it once per process. */
export async function startEngine(kind = process.env['P2P_TEST_ENGINE'] ?? 'docker'): Promise<TestEngine> {
  if (kind !== 'docker' && kind !== 'docker-20' && kind !== 'podman')
    throw new Error('P2P_TEST_ENGINE must be docker, docker-20 or podman')
  const directory = prepareMachine(kind)
  const socketPath = '/run/test-engine/engine.sock'
  mkdirSync('/run/test-engine')
  // Keeps the user's contexts, plugins and builders out of the test.
  process.env['DOCKER_CONFIG'] = '/run/test-engine/client'
  for (const path of [ENGINE_TEMPORARY, `${directory}/temporary`]) mkdirSync(path)
  execFileSync('mount', ['--bind', `${directory}/temporary`, ENGINE_TEMPORARY])
  const host = `unix://${socketPath}`
  const podman = [`${PODMAN}/bin/podman`, '--root', directory, '--storage-driver', 'overlay', 'system', 'service']
  const command = kind === 'podman' ? [...podman, '--time', '0', host] : dockerd(kind, host, directory)
  return launch(kind, command, socketPath, directory)
}

/** Starts a second Docker, such as that of the user who deploys. */
export function startBuilder(
  first: TestEngine,
  directory: string,
  kind = first.kind === 'podman' ? 'docker-20' : first.kind,
): Promise<TestEngine> {
  const socketPath = '/run/test-engine/builder.sock'
  const apart = [
    '--exec-root',
    '/run/builder',
    '--pidfile',
    '/run/builder.pid',
    '--bridge',
    'builder',
    '--iptables=false',
  ]
  // With `--bridge none`, Docker would delete the bridge of the first engine.
  execFileSync('sh', ['-c', 'ip link add builder type bridge && ip address add 10.200.0.1/24 dev builder'])
  mkdirSync(directory)
  // The current Docker's programs hide those of the older one.
  const older =
    kind === first.kind ? [] : ['env', `PATH=${ENGINES}/usr/bin:${ENGINES}/usr/sbin:/usr/bin:/usr/sbin:/run/bin`]
  return launch(kind, [...older, ...dockerd(kind, `unix://${socketPath}`, directory), ...apart], socketPath, directory)
}

/** Starts a current Docker in the network namespace of a test machine. Call {@link startEngine} first. */
export function startEngineOn(machine: string, directory: string): Promise<TestEngine> {
  const socketPath = `/run/test-engine/${machine}.sock`
  const apart = ['--exec-root', `/run/${machine}`, '--pidfile', `/run/${machine}.pid`, '--bridge', 'docker1']
  // The machine's control interface has the name of the default bridge.
  execFileSync('sh', [
    '-c',
    'ip -n $0 link add docker1 type bridge && ip -n $0 address add 172.17.0.1/16 dev docker1',
    machine,
  ])
  // `ip netns exec` would hide the control groups.
  const enter = ['nsenter', `--net=/run/netns/${machine}`]
  mkdirSync(directory)
  return launch(
    'docker',
    [...enter, ...dockerd('docker', `unix://${socketPath}`, directory), ...apart],
    socketPath,
    directory,
  )
}

function dockerd(kind: EngineKind, host: string, directory: string): string[] {
  const own =
    kind === 'docker' ? ['--feature=containerd-snapshotter=true', '--ip6tables=false'] : ['--oom-score-adjust=0']
  const limits = ['--default-ulimit', 'nofile=4096', ...own]
  return ['dockerd', '--host', host, '--data-root', directory, '--group', 'root', ...limits]
}

async function launch(
  kind: EngineKind,
  [command = '', ...args]: string[],
  socketPath: string,
  directory: string,
): Promise<TestEngine> {
  const host = `unix://${socketPath}`
  const client = new EngineClient(systemClock, socketPath)
  const logFile = `${socketPath}.log`
  let daemon: ChildProcess
  const start = async (): Promise<void> => {
    const log = openSync(logFile, 'a')
    const PATH = '/usr/bin:/usr/sbin:/run/bin'
    daemon = spawn(command, args, {
      // After a kill for memory, Podman leaves a file in its working directory.
      cwd: directory,
      stdio: ['ignore', log, log],
      env: { PATH, HOME: directory, TMPDIR: ENGINE_TEMPORARY, DOCKER_TMPDIR: ENGINE_TEMPORARY },
    })
    daemon.unref()
    while (
      !(await client.call('HEAD', '/_ping').then(
        () => true,
        () => false,
      ))
    ) {
      if (daemon.exitCode !== null) throw new Error(`The engine exited: ${readFileSync(logFile, 'utf8').slice(-2_000)}`)
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }
  await start()
  const stop = async (): Promise<void> => {
    daemon.ref()
    if (daemon.kill()) await once(daemon, 'exit')
  }
  const docker = (...words: string[]): string =>
    execFileSync('/usr/bin/docker', ['--host', host, ...words], { encoding: 'utf8' }).trim()
  const load: TestEngine['load'] = async (image, name) => {
    const input = await buffer(image.archive(name, new AbortController().signal))
    execFileSync('/usr/bin/docker', ['--host', host, 'load'], { input })
  }
  return { kind, socketPath, client, docker, load, start, stop }
}

/** Makes the unpacked packages look installed and /etc private, within this mount namespace. @returns a directory for the engine's data */
export function prepareMachine(kind: EngineKind): string {
  if (process.env[MARK] === undefined || process.ppid !== 1)
    throw new Error('The engine must run in its own namespaces')

  const run = (command: string, ...args: string[]): void => void execFileSync(command, args)
  const directory = mkdtempSync(join(tmpdir(), 'p2p-engine-'))
  process.on('exit', () => {
    killNamespace()
    run('sh', '-c', 'umount -l /etc; umount -Rl "$0"/data', directory)
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  })
  for (const name of ['data', 'etc', 'work']) mkdirSync(join(directory, name))
  run('mount', '--bind', join(directory, 'data'), join(directory, 'data'))
  run('ip', 'link', 'set', 'lo', 'up')
  const layers = [...(kind === 'docker' ? [CURRENT_DOCKER] : []), ENGINES, ''].map((root) => `${root}/usr`)
  run('mount', '-t', 'overlay', '-o', `lowerdir=${layers.join(':')}`, 'overlay', '/usr')
  run(
    'mount',
    '-t',
    'overlay',
    '-o',
    `lowerdir=${ENGINES}/etc:/etc,upperdir=${directory}/etc,workdir=${directory}/work`,
    'overlay',
    '/etc',
  )
  // Nothing listens there, so a lookup of an unknown name fails at once.
  rmSync('/etc/resolv.conf', { force: true })
  writeFileSync('/etc/resolv.conf', 'nameserver 127.0.0.1\n')
  for (const path of ['/run', '/var/lib']) run('mount', '-t', 'tmpfs', 'tmpfs', path)
  // Mounting the hierarchies again roots them at this process's own control groups.
  for (const line of readFileSync('/proc/self/mounts', 'utf8').split('\n')) {
    const [, path = '', type = '', options = ''] = line.split(' ')
    if (type.startsWith('cgroup'))
      run(
        'sh',
        '-c',
        'umount "$0" && mount -t "$1" -o "$2" "$1" "$0"',
        path,
        type,
        options.replace('name=', 'none,name='),
      )
  }
  mkdirSync('/run/bin')
  if (!existsSync('/usr/sbin/iptables'))
    for (const name of ['iptables', 'ip6tables']) run('ln', '-s', '/usr/sbin/xtables-nft-multi', `/run/bin/${name}`)
  const settings = [
    '[containers]',
    'default_ulimits=["nofile=4096:4096","nproc=4096:4096"]',
    '[network]',
    'network_backend="netavark"',
    '[engine]',
    'runtime="runc"',
    `conmon_path=["${PODMAN}/bin/conmon"]`,
    `helper_binaries_dir=["${PODMAN}/lib/podman","${PODMAN}/bin"]`,
    'cgroup_manager="cgroupfs"',
    'events_logger="file"',
    'lock_type="file"',
  ]
  writeFileSync('/etc/containers/containers.conf', settings.join('\n'))
  return join(directory, 'data')
}

/** Kills everything that this process has started in its PID namespace. A running engine would add files while its directory is deleted. */
function killNamespace(): void {
  for (const pid of readdirSync('/proc').map(Number)) {
    try {
      if (pid > 1 && pid !== process.pid) process.kill(pid, 'SIGKILL')
    } catch {
      // It has exited already.
    }
  }
}

/** A file in a test image. A name that ends with `/` is a directory. */
type ImageFile = { name: string; content?: string | Buffer; uid?: number; mode?: number }

/** Builds an image with BusyBox, as a bundle provides it to a node. */
export async function busyboxImage(
  config: object = {},
  files: ImageFile[] = [],
): Promise<ContainerImage & { config: string; layers: Buffer[] }> {
  const sha256 = (bytes: Buffer | string): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`
  const busybox = join(ENGINES, 'bin/busybox')
  const links = execFileSync(busybox, ['--list'], { encoding: 'utf8' })
    .trim()
    .split('\n')
    .filter((name) => name !== 'busybox')
  const base = [
    { name: 'bin/' },
    { name: 'tmp/', mode: 0o1777 },
    { name: 'bin/busybox', content: readFileSync(busybox) },
  ]
  const layers = [await tarOf(base, links), await tarOf([{ name: 'etc/' }, ...files])]
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch
  const rootfs = { type: 'layers', diff_ids: layers.map(sha256) }
  const text = JSON.stringify({ os: 'linux', architecture, config: { Env: ['PATH=/bin'], ...config }, rootfs })
  return {
    bundle: sha256(`bundle ${text}`),
    id: sha256(text),
    config: text,
    layers,
    platform: `linux/${architecture}`,
    async *archive(tag) {
      const manifest = [{ Config: 'config.json', RepoTags: [tag], Layers: ['0.tar', '1.tar'] }]
      const contents = layers.map((content, i) => ({ name: `${i}.tar`, content }))
      yield await tarOf([
        { name: 'manifest.json', content: JSON.stringify(manifest) },
        { name: 'config.json', content: text },
        ...contents,
      ])
    },
  }
}

function tarOf(files: ImageFile[], links: string[] = []): Promise<Buffer> {
  const pack = tar.pack()
  const mtime = new Date(0)
  for (const { name, content = '', uid = 0, mode = 0o755 } of files) {
    pack.entry({ name, type: name.endsWith('/') ? 'directory' : 'file', uid, gid: uid, mode, mtime }, content)
  }
  for (const name of links) pack.entry({ name: `bin/${name}`, type: 'symlink', linkname: 'busybox', mtime })
  pack.finalize()
  return buffer(pack)
}
