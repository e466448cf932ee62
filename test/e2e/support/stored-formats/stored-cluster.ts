/* A cluster that an earlier release runs first, and that the current release then opens on the same directories. */
import assert from 'node:assert/strict'
import { delimiter } from 'node:path'
import { EARLIER_NODE, RESTIC } from '../../../../scripts/parts.ts'
import { writeFolder } from '../../../unit/bundles/archive/support.ts'
import { startCluster } from '../cluster.ts'
import { seenAlive } from '../deployments.ts'
import { type NodeApi, signIn } from '../node-api.ts'
import { type Cleanup, eventually, freePort, makeHome, P2P, p2p, p2pRunner } from '../node-process.ts'

/** What a test of some stored data gets. Each command is that of the release that the cluster runs at the time. */
export interface StoredCluster {
  t: Cleanup
  cwd: string
  /** The coordinator `c1`, with a token of the earlier release. */
  api: NodeApi
  /** Runs a command, which must succeed. @returns its standard output */
  run: (...args: string[]) => Promise<string>
  /** The same, with an input or with other environment variables. */
  runWith: (options: { input?: string; env?: Record<string, string> }, ...args: string[]) => Promise<string>
  /** Repeats a command until it succeeds and its output matches. */
  until: (pattern: RegExp, ...args: string[]) => Promise<void>
  /** Writes files below `cwd`. An object is written as JSON. */
  write: (files: Record<string, string | object>) => Promise<void>
  /**
   * Names a listing command. The current release must print everything that the earlier one printed as JSON just before it stopped.
   * @param momentary the fields that describe the moment, and not what is stored
   */
  compare: (args: string[], momentary?: string[]) => void
}

/** Has the earlier release store some data. @returns a function that checks it in the current release, and changes it */
export type StoredData = (cluster: StoredCluster) => Promise<() => Promise<void>>

interface Listing {
  args: string[]
  momentary: string[]
}

const NODE_ENV = { PATH: [RESTIC.oldest, process.env['PATH']].join(delimiter) }

export async function startStoredCluster(t: Cleanup, options: { command: string; workerIds: readonly string[] }) {
  const home = makeHome(t)
  const cwd = home.directory
  let { command } = options

  const hasWorkers = options.workerIds.length > 0
  const peerPort = async () => (hasWorkers ? { etcd_peer_port: await freePort() } : {})
  const workers: Record<string, Record<string, unknown>> = {}
  for (const id of options.workerIds) workers[id] = await peerPort()
  const { url, operatorFile, nodes, launch } = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers,
    config: { rate_limit_enabled: false, ...(await peerPort()) },
    start: { command, node: EARLIER_NODE, env: NODE_ENV },
  })
  const api = { url, ...(await signIn(url, operatorFile)) }
  await seenAlive(api, ...Object.keys(nodes))

  const listings: Listing[] = []
  const runWith: StoredCluster['runWith'] = (how, ...args) => p2pRunner({ cwd, command, ...how })(...args)
  const run: StoredCluster['run'] = (...args) => runWith({}, ...args)

  const cluster: StoredCluster = {
    t,
    cwd,
    api,
    run,
    runWith,
    async until(pattern, ...args) {
      await eventually(
        async () => ({ args, expected: `${pattern}`, ...(await p2p(args, { cwd, command })) }),
        ({ code, stdout }) => code === 0 && pattern.test(stdout),
      )
    },
    write(files) {
      const texts = Object.entries(files).map(([path, content]) => [
        path,
        typeof content === 'string' ? content : JSON.stringify(content),
      ])
      return writeFolder(cwd, Object.fromEntries(texts))
    },
    compare: (args, momentary = []) => void listings.push({ args, momentary }),
  }
  await run('login', '--credential-file', operatorFile)

  async function stop(): Promise<void> {
    const codes = await Promise.all(Object.values(nodes).map((node) => node.stop()))
    assert.deepEqual(new Set(codes), new Set([0]))
  }

  async function list({ args, momentary }: Listing): Promise<object> {
    const output = await run(...args, '--output', 'json')
    return JSON.parse(output, (key, value: unknown) => (momentary.includes(key) ? undefined : value)) as object
  }

  /** Stops every node, starts it with the current release, and compares the listings. */
  async function reopen(): Promise<void> {
    const before = new Map<Listing, object>()
    for (const listing of listings) before.set(listing, await list(listing))

    await stop()
    command = P2P
    await Promise.all(Object.keys(nodes).map((id) => launch(id, { env: NODE_ENV }).ready()))
    // Several coordinators must elect a leader first.
    await cluster.until(/^\[/, 'secrets', 'list', '--output', 'json')

    for (const [listing, listed] of before) {
      assert.notEqual(Object.keys(listed).length, 0, `p2p ${listing.args.join(' ')} listed nothing`)
      assert.partialDeepStrictEqual(await list(listing), listed)
    }
  }

  return { cluster, reopen, stop }
}
