import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  confinedCommand,
  confinementGap,
  restrictedNodeCommand,
} from '../../../../src/runtime/processes/confinement.ts'
import type { Confinement } from '../../../../src/runtime/processes/sandbox-view.ts'
import type { SystemTools } from '../../../../src/runtime/processes/system-tools.ts'

const CONFINEMENT: Confinement = {
  permissions: { net: false, childProcess: false, read: [], write: [] },
  folder: '/srv/shop',
  dataDirectory: '/state/services/shop/data',
  stateDirectory: '/state',
  program: ['/app/dist'],
}
const BARE = { setpriv: undefined, bwrap: undefined, unshareNet: undefined, hasNetPermission: true }
/** The tools on Node.js 24. */
const OLD = { ...BARE, hasNetPermission: false }
const UNSHARE = ['/usr/bin/unshare', '--net', '--']
const PLAIN = { sandbox: undefined, cwd: '/srv/shop' }
const SANDBOXED = {
  ...PLAIN,
  sandbox: {
    args: [],
    descriptors: [],
    paths: [],
    view: {
      mounts: [
        { path: '/tmp', kind: 'scratch' },
        { path: '/dev', kind: 'devices' },
      ],
      links: new Map(),
    },
  },
} as const

function granted(permissions: Partial<Confinement['permissions']>): Confinement {
  return { ...CONFINEMENT, permissions: { ...CONFINEMENT.permissions, ...permissions } }
}

describe("Node's permission model", () => {
  test('lets a service read its folder, P2P Core and its data, and write its data', () => {
    assert.deepEqual(restrictedNodeCommand(['host.js'], CONFINEMENT, BARE), [
      process.execPath,
      '--permission',
      '--allow-fs-read=/srv/shop',
      '--allow-fs-read=/state/services/shop/data',
      '--allow-fs-read=/app/dist',
      '--allow-fs-write=/state/services/shop/data',
      '--disable-warning=ExperimentalWarning',
      'host.js',
    ])
  })

  test('applies granted permissions, and allows native code only with childProcess', () => {
    const args = restrictedNodeCommand([], granted({ net: true, read: ['/'], write: ['/var/out'] }), BARE)
    assert.ok(args.includes('--allow-net') && args.includes('--allow-fs-read=*'))
    assert.ok(args.includes('--allow-fs-read=/var/out') && args.includes('--allow-fs-write=/var/out'))
    assert.equal(args.includes('--allow-addons') || args.includes('--allow-worker'), false)
    const programs = restrictedNodeCommand([], granted({ childProcess: true }), BARE)
    assert.ok(programs.includes('--allow-child-process') && programs.includes('--allow-addons'))
    assert.equal(programs.includes('--allow-net'), false)
  })

  test('uses a network namespace to deny the network before Node.js 25', () => {
    const netOf = (net: boolean, tools: SystemTools): string[] =>
      restrictedNodeCommand([], granted({ net }), tools).filter((part) => !/=|--permission/.test(part))
    assert.deepEqual(netOf(true, OLD), [process.execPath], 'no option that this Node.js refuses')
    assert.deepEqual(netOf(false, { ...OLD, unshareNet: UNSHARE }), [...UNSHARE, process.execPath])
    assert.deepEqual(netOf(true, { ...OLD, unshareNet: UNSHARE }), [process.execPath])
  })
})

describe('the command of a service', () => {
  test('is unchanged without tools, and dies with the node if setpriv is available', () => {
    const command = ['/usr/bin/node', 'x.js']
    assert.deepEqual(confinedCommand(command, CONFINEMENT, { tools: BARE, ...PLAIN }), command)
    const tools = { ...BARE, setpriv: '/usr/bin/setpriv' }
    assert.deepEqual(confinedCommand(command, CONFINEMENT, { tools, ...PLAIN }), [
      '/usr/bin/setpriv',
      '--pdeathsig',
      'KILL',
      '--',
      ...command,
    ])
  })

  test('inherits no capabilities from the node, with or without a sandbox', () => {
    const withoutCapabilities = ['/usr/bin/setpriv', '--ambient-caps=-all', '--']
    for (const found of [{ bwrap: '/usr/bin/bwrap' }, { setpriv: '/usr/bin/setpriv' }]) {
      const tools = { ...BARE, ...found, withoutCapabilities }
      const command = confinedCommand(['/bin/x'], CONFINEMENT, { tools, ...SANDBOXED })
      assert.deepEqual(command.slice(0, 4), [...withoutCapabilities, Object.values(found)[0]])
    }
  })

  test('runs a program without "net" in a network namespace', () => {
    const machine = { tools: { ...BARE, unshareNet: UNSHARE }, ...PLAIN }
    const commandOf = (net: boolean) =>
      confinedCommand(['/bin/x'], { ...granted({ net }), executable: '/bin/x' }, machine)
    assert.deepEqual(commandOf(false), [...UNSHARE, '/bin/x'])
    assert.deepEqual(commandOf(true), ['/bin/x'])
  })

  test('runs as another user, with no other privileges', () => {
    const user = { name: 'ada', uid: 7, gid: 8, home: '/home/ada' }
    const tools = { ...BARE, bwrap: '/usr/bin/bwrap', setpriv: '/usr/bin/setpriv' }
    const command = confinedCommand(['/bin/x'], { ...CONFINEMENT, user }, { tools, ...SANDBOXED }).join(' ')
    assert.ok(command.endsWith(' sh /usr/bin/setpriv --reuid 7 --regid 8 --init-groups -- /bin/x'))
    assert.match(command, / chmod 1777 \/tmp \/dev\/shm; exec /)
    assert.throws(() => confinedCommand(['/bin/x'], { ...CONFINEMENT, user }, { tools: BARE, ...PLAIN }), {
      code: 'P2P_SERVICE_START_FAILED',
      message: /running a program as ada requires setpriv/,
    })
    const machine = { tools: { ...BARE, setpriv: '/usr/bin/setpriv' }, ...PLAIN, closed: '/state' }
    assert.throws(() => confinedCommand(['/bin/x'], { ...CONFINEMENT, user }, machine), {
      code: 'P2P_SERVICE_START_FAILED',
      message: /ada cannot access \/state.*chmod o\+x \/state/,
    })
  })

  test('reports permissions that cannot be enforced', () => {
    const said = (...of: Parameters<typeof confinementGap>): string =>
      Object.values(confinementGap(...of) ?? {}).join('; ')
    assert.match(said('exec', BARE, 'linux'), /not enforced, not even "net".*; install bubblewrap/)
    assert.match(said('exec', { ...BARE, unshareNet: UNSHARE }, 'linux'), /only "net" is enforced/)
    assert.match(
      said('process', OLD, 'darwin'),
      /network access is possible without the "net".*run the node with Node\.js 26/,
    )
    assert.match(said('process', { ...OLD, unshareNet: UNSHARE }, 'linux'), /by Node\.js only/)
    assert.match(said('process', BARE, 'darwin'), /by Node\.js only/)
    assert.match(said('thread', { ...BARE, bwrap: '/b' }, 'linux'), /run with the node's privileges/)
    assert.equal(said('process', { ...BARE, bwrap: '/b' }, 'linux'), '')
  })
})
