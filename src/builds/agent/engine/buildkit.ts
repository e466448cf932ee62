import { existsSync } from 'node:fs'
import { type FileHandle, mkdir, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { addAbortSignal, type Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { type Clock, delay } from '../../../base/time.ts'
import {
  attachedStreams,
  EngineClient,
  EngineError,
  EngineImages,
  type EngineNetworks,
  ignoreStatuses,
  LIBRARIES,
  type NodeContainerNeeds,
  openFilesLimit,
  STOP_LABEL,
} from '../../../runtime/index.ts'
import type { ContainerImage } from '../../../service/index.ts'
import type { SessionContent } from './buildkit-session.ts'
import { BUILD_CPU_SHARES, BUILD_NETWORK, type EngineBuild, requestBuild } from './engine-build.ts'

export interface BuilderEngine extends NodeContainerNeeds {
  networks: EngineNetworks
  stateDirectory: string
  ready(): Promise<void>
  reserve(purpose: string): Promise<string>
}

export interface BuildKitOptions {
  /** The volume with the cache. */
  volume: string
  /** What the names of base images have after `p2p.local/`. */
  repository: string
  memoryMb: number
  /** Whether Docker is version 26 or later. */
  isCurrent: boolean
}

/** What the builder's own processes may use, in addition to the steps. */
const OWN_MEMORY_MB = 128
const PROCESSES_MAX = 4_096
const START = { pollMs: 50, pollsMax: 2_400 }
const CACHE_BYTES_MAX = 8 * 1_024 ** 3
/** For `ADD` with a URL. Their neighbours may hold private keys. */
const CERTIFICATES = ['/etc/ssl/certs', '/etc/pki/ca-trust/extracted']
const RESOLVERS = ['/run/systemd/resolve/resolv.conf', '/etc/resolv.conf']
const BLOBS = '/cache/containerd/daemon/io.containerd.content.v1.content/blobs'
const RESULT = 'p2p.local/built'
/**
 * With cgroup v2, only a group without processes can have groups with limits below it. The daemon finds only the programs that it needs, so
 * that no Dockerfile makes it run git with its privileges.
 */
const START_SCRIPT = `set -e
for path in $(findmnt -lno TARGET -t cgroup,cgroup2); do mount -o remount,bind,rw "$path"; done
cd /sys/fs/cgroup
if [ -f cgroup.controllers ]; then
  mkdir daemon
  echo $$ >daemon/cgroup.procs
  for name in $(cat cgroup.controllers); do echo "+$name" >cgroup.subtree_control || true; done
fi
cd /
mkdir -p /run/bin /tmp /var
ln -s /run /var/run
echo root:x:0: >/etc/group
for name in dockerd containerd containerd-shim-runc-v2 runc docker-init docker-proxy unpigz xz; do
  if found=$(command -v $name); then ln -s "$found" /run/bin; fi
done
PATH=/run/bin exec dockerd "$@"`

/**
 * BuildKit for one cache. It is a second instance of the machine's own Docker daemon, in a container that has the build's limits and network.
 * That container has the rights to create containers, and its steps do not. See docs/adr/0058-buildkit.md.
 */
export class BuildKit {
  readonly options: BuildKitOptions
  readonly #clock: Clock
  readonly #engine: BuilderEngine
  readonly #name: string
  readonly #directory: FileHandle
  readonly #client: EngineClient
  readonly #images: EngineImages
  #bases = new Set<string>()

  private constructor(
    clock: Clock,
    engine: BuilderEngine,
    options: BuildKitOptions,
    name: string,
    directory: FileHandle,
  ) {
    this.options = options
    this.#clock = clock
    this.#engine = engine
    this.#name = name
    this.#directory = directory
    // A socket's path has at most 107 bytes, which the state directory's may exceed.
    this.#client = new EngineClient(clock, `/proc/self/fd/${directory.fd}/engine.sock`)
    this.#images = new EngineImages(clock, this.#client, options.repository)
  }

  /** Only one may run on a node. @throws {EngineError}; the abort reason */
  static async start(
    clock: Clock,
    engine: BuilderEngine,
    options: BuildKitOptions,
    signal: AbortSignal,
  ): Promise<BuildKit> {
    const directory = join(engine.stateDirectory, 'builder')
    await rm(directory, { recursive: true, force: true })
    await mkdir(directory, { mode: 0o700 })
    const builder = new BuildKit(clock, engine, options, await engine.reserve('builder'), await open(directory))
    try {
      await builder.#create(directory)
      await builder.#untilReady(signal)
      return builder
    } catch (error) {
      await builder.stop()
      throw error
    }
  }

  /** Kills it with its steps. The node removes any leftover at its next start. */
  async stop(): Promise<void> {
    await this.#engine.remove(this.#name).catch(() => {})
    await this.#directory.close()
  }

  responds(): Promise<boolean> {
    return this.#client.ping().then(
      () => true,
      () => false,
    )
  }

  async ranOutOfMemory(): Promise<boolean> {
    return (await this.#state().catch(() => undefined))?.OOMKilled === true
  }

  async loadBases(bases: readonly ContainerImage[], signal: AbortSignal): Promise<void> {
    this.#bases = new Set(bases.map(({ bundle }) => bundle))
    for (const base of bases) await this.#images.ensure(base, signal)
  }

  /** @returns the image's ID @throws the errors of {@link requestBuild} */
  async build(build: EngineBuild & SessionContent & { target?: string | undefined }): Promise<string> {
    // These load the library for Protocol Buffers, which most nodes never need.
    const { openSession } = await import('./buildkit-session.ts')
    const { progressPrinter } = await import('./buildkit-progress.ts')

    const session = await openSession(this.#client, build, build.signal)
    // The default exporter would also unpack the image.
    const outputs = [{ Type: 'image', Attrs: { compression: 'gzip', 'compression-level': '1' } }]
    const query = {
      version: 2,
      session: session.id,
      remote: 'client-session',
      target: build.target ?? '',
      t: RESULT,
      // The daemon's "host" is its container.
      networkmode: 'host',
      ...(this.options.isCurrent && { outputs }),
    }
    const built = requestBuild(this.#client, build, { query }, progressPrinter(build.onOutput))
    return (await built.finally(() => session.close())).at(-1) as string
  }

  /** Streams an image in the format of `docker save`. */
  save(id: string, signal: AbortSignal): Promise<Readable> {
    return this.#client.open('GET', `/images/${id}/get`, { signal })
  }

  /** Streams a manifest, a configuration or a compressed layer, if Docker is current. Its API could only export them with all base layers. */
  blob(digest: string, signal: AbortSignal): AsyncIterable<Buffer> {
    return this.#output(['cat', join(BLOBS, digest.replace(':', '/'))], signal)
  }

  /** Removes earlier images, and the oldest steps if the cache is too large. @returns the size of what is left */
  async prune(signal: AbortSignal): Promise<number> {
    await this.#images.keepOnly(() => this.#bases)
    await this.#client.call('POST', '/images/prune', { signal })
    const measure = async (): Promise<number> =>
      1_024 * (Number.parseInt(await text(this.#output(['du', '-skx', '/cache'], signal)), 10) || 0)
    const bytes = await measure()
    if (bytes <= CACHE_BYTES_MAX) return bytes
    // This has to be rare, because BuildKit also forgets steps whose files it keeps.
    await this.#client.call('POST', '/build/prune', {
      query: { all: true, 'keep-storage': CACHE_BYTES_MAX / 4 },
      signal,
    })
    return measure()
  }

  async #create(directory: string): Promise<void> {
    const { client, images, labels, networks } = this.#engine
    const { volume, memoryMb, isCurrent } = this.options
    const [network] = await networks.join(this.#name, BUILD_NETWORK)
    if (!network) throw new EngineError('The build has no network')
    const existing = (paths: string[]): string[] => paths.filter((path) => existsSync(path))
    const Memory = (memoryMb + OWN_MEMORY_MB) * 2 ** 20
    const HostConfig = {
      Binds: [
        ...existing([...LIBRARIES, '/bin', ...CERTIFICATES]).map((path) => `${path}:${path}:ro`),
        // An earlier BuildKit hides the container's own DNS server from its steps.
        ...existing(isCurrent ? [] : RESOLVERS)
          .slice(0, 1)
          .map((path) => `${path}:/etc/resolv.conf:ro`),
        `${directory}:/socket`,
        `${volume}:/cache`,
      ],
      // `Privileged` would add the machine's devices, and capabilities that an engine in a container may not have.
      CapAdd: ['SYS_ADMIN', 'NET_ADMIN', 'SYS_PTRACE', 'DAC_READ_SEARCH'],
      SecurityOpt: ['seccomp=unconfined', 'apparmor=unconfined', 'label=disable'],
      CgroupnsMode: 'private',
      NetworkMode: network.name,
      Memory,
      MemorySwap: Memory,
      CpuShares: BUILD_CPU_SHARES,
      PidsLimit: PROCESSES_MAX,
      Ulimits: [openFilesLimit()],
      // BuildKit asks a registry before it takes a loaded image. That must not wait for DNS.
      ExtraHosts: ['p2p.local:127.0.0.1'],
      OomScoreAdj: 1_000,
      LogConfig: { Type: 'json-file', Config: { 'max-size': '1m' } },
    }
    const flags = [
      '--host=unix:///socket/engine.sock',
      `--group=${process.getgid?.()}`,
      '--data-root=/cache',
      '--bridge=none',
      '--iptables=false',
      '--ip6tables=false',
      '--ip-forward=false',
      '--log-level=error',
    ]
    const settings = JSON.stringify({ features: { 'containerd-snapshotter': isCurrent } })
    const script = `mkdir /etc/docker; echo '${settings}' >/etc/docker/daemon.json; ${START_SCRIPT}`
    const body = {
      Image: await images.empty(),
      Cmd: ['/bin/sh', '-c', script, 'sh', ...flags],
      // The log then has no frames.
      Tty: true,
      Labels: { ...labels, [STOP_LABEL]: '0' },
      HostConfig,
    }
    await client.call('POST', '/containers/create', { query: { name: this.#name }, body })
    await client.call('POST', `/containers/${this.#name}/start`)
  }

  async #untilReady(signal: AbortSignal): Promise<void> {
    const { client } = this.#engine
    for (let polls = 0; polls < START.pollsMax && (await this.#state()).Running; polls++) {
      if (await this.responds()) return
      await delay(this.#clock, START.pollMs, signal)
    }
    const log = await client.open('GET', `/containers/${this.#name}/logs`, { query: { stdout: true, tail: 1 }, signal })
    throw new EngineError((await client.read(log)).trim() || 'its daemon did not respond')
  }

  async #state(): Promise<{ Running?: boolean; OOMKilled?: boolean }> {
    const facts = this.#engine.client.call<{ State: object }>('GET', `/containers/${this.#name}/json`)
    return (await facts.catch(ignoreStatuses(404)))?.State ?? {}
  }

  async *#output(Cmd: string[], signal: AbortSignal): AsyncGenerator<Buffer> {
    const { client } = this.#engine
    const body = { Cmd, AttachStdout: true }
    const { Id } = await client.call<{ Id: string }>('POST', `/containers/${this.#name}/exec`, { body, signal })
    const streams = attachedStreams(await client.attach(`/exec/${Id}/start`, { body: {}, signal }))
    try {
      yield* addAbortSignal(signal, streams.stdout)
    } finally {
      streams.close()
    }
  }
}
