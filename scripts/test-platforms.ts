/* The test files that run again on other platforms: in a sandbox, on other container engines and on other builds of Node.js. */
import { installNewestNodes } from './newest-nodes.ts'
import { LINKED_NODE, OLDEST_NODE } from './parts.ts'
import { filesOf, withSandbox } from './test-tiers.ts'

/** Tests that start or sandbox services, or use `node:sqlite`, zstd or V8 flags. These features differ between Node.js versions. */
const ON_OLDEST_NODE = [
  'test/e2e/*/{data-transfers,deploy,logs,package,sites,transport-peers}.test.ts',
  'test/e2e/runtime/service-{exec,exit-reason,permissions,process,supervision,updated-node,variables}.test.ts',
  'test/unit/bundles/image/layers.test.ts',
  'test/unit/transport/keep-reading.test.ts',
  'test/unit/platform/{file-lock,while-loading}.test.ts',
  'test/unit/telemetry/{logs/log-store,timeline/event-store}.test.ts',
]

/** The README's walkthroughs with the installed package, and the permission model, which changes in minor releases. */
const ON_NEWEST_NODES = ['test/e2e/*/{install-machine,package,service-process,sites}.test.ts']

/** Tests that copy Node.js to other machines or hide the machine's files from it. */
const ON_LINKED_NODE = ['test/e2e/*/{install-machine,service-process,service-exec}.test.ts']

/** Tests that run programs as other users with their own files and permissions, which works differently under bubblewrap. */
const IN_SANDBOX = [
  'test/e2e/*/{builds,programs,sandbox-markers,service-exec,service-permissions,service-process}.test.ts',
  'test/unit/machines/sandbox-check.test.ts',
  'test/unit/runtime/processes/process-group.test.ts',
]

/** Tests of the container driver, which otherwise run on a current Docker. */
const ON_OTHER_ENGINES = [
  'test/e2e/runtime/containers.test.ts',
  'test/e2e/runtime/container-options.test.ts',
  'test/e2e/data/container-writes.test.ts',
]

/** Tests of a gateway's connections to instances, which are otherwise on the gateway's machine. */
const THROUGH_TUNNELS = ['test/e2e/gateway/gateway-{differential,drain,failures,grpc,http2,responses}.test.ts']

/** Workers for other platforms, in a cluster with a native coordinator. They install their emulators themselves. */
export const UNDER_EMULATION = ['test/platforms/windows.ts', 'test/platforms/arm64.ts']

export const CAN_EMULATE = process.platform === 'linux' && process.arch === 'x64' && process.getuid?.() === 0

export interface Platform {
  label: string
  files: readonly string[]
  /** The part that it needs (scripts/parts.ts). */
  part?: string
  /** Returns the Node.js programs to run each file with, or none if they are unavailable. The default is this one. */
  nodes?(): { version?: string; path: string }[]
  adapt?(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv
}

function onEngine(label: string, engine: string): Platform {
  const adapt: Platform['adapt'] = (env) => ({ ...env, P2P_TEST_ENGINE: engine })
  return { label, files: filesOf(ON_OTHER_ENGINES), part: 'container engines', adapt }
}

let newestNodes: ReturnType<typeof installNewestNodes> | undefined

export const PLATFORMS: readonly Platform[] = [
  {
    label: 'in a sandbox',
    files: filesOf(IN_SANDBOX),
    part: 'bubblewrap',
    adapt: (env) => withSandbox({ ...env, P2P_TEST_REPEAT: '1' }),
  },
  { label: 'through tunnels', files: filesOf(THROUGH_TUNNELS), adapt: (env) => ({ ...env, P2P_TEST_TUNNELLED: '1' }) },
  onEngine('on Podman', 'podman'),
  onEngine('on Docker 20.10', 'docker-20'),
  {
    label: 'on the oldest supported Node.js',
    files: filesOf(ON_OLDEST_NODE),
    part: 'node 24',
    nodes: () => [{ path: OLDEST_NODE }],
  },
  {
    label: 'on the newest Node.js',
    files: filesOf(ON_NEWEST_NODES),
    // Every file has already run on this process's version.
    nodes: () => (newestNodes ??= installNewestNodes()).filter(({ version }) => version !== process.versions.node),
  },
  {
    label: 'on a Node.js that needs shared libraries',
    files: filesOf(ON_LINKED_NODE),
    part: 'linked node',
    nodes: () => [{ path: LINKED_NODE }],
    adapt: withSandbox,
  },
]
